//! Histories from other tools are read as their authors intended. These tests cover each kind of
//! misreading that has been reported, with variants.

mod bytes;
mod initial;
mod locks;
mod odd;
mod queues;
mod reading;
