//! A server's own gRPC API, without generated code.
//!
//! The parser collects the calls of a target file in an [`Api`]. They are checked against the server's descriptors as
//! soon as those are known: from `.proto` files when the target is loaded, or else from reflection at the first
//! request. A response becomes JSON, so the rules of the HTTP client apply to it.

mod draft;
pub(crate) mod editions;
mod files;
mod message;
mod names;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use prost_reflect::{DescriptorPool, MethodDescriptor};
use toml::Spanned;

use crate::description::FileError;
use crate::template::{Escape, Scope, Template};
pub use draft::draft_target_file;
pub(crate) use message::{Body, set_fields, to_json};

/// A part of the target file that does not fit the API.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct Misfit {
    span: Range<usize>,
    message: String,
    help: String,
}

impl Misfit {
    fn new(span: Range<usize>, message: impl Into<String>, help: impl Into<String>) -> Self {
        Self { span, message: message.into(), help: help.into() }
    }
}

/// A unary call, as the target file describes it.
#[derive(Debug)]
pub(crate) struct Call {
    /// `Method`, `Service/Method` or `package.Service/Method`.
    pub(crate) name: Spanned<String>,
    pub(crate) body: Spanned<Body>,
    pub(crate) metadata: BTreeMap<String, Template>,
    /// The JSON pointers into its response.
    pub(crate) pointers: Vec<Spanned<String>>,
    /// `None` for the first port.
    pub(crate) port: Option<String>,
    /// Set once the call has been checked.
    pub(crate) method: OnceLock<MethodDescriptor>,
}

impl Call {
    pub(crate) fn templates(&self) -> impl Iterator<Item = &Template> {
        self.body.get_ref().templates().into_iter().chain(self.metadata.values())
    }

    fn check(&self, pool: &DescriptorPool) -> Result<MethodDescriptor, Misfit> {
        let method = names::method(pool, &self.name)?;
        message::check(&method.input(), &self.body)?;
        self.pointers.iter().try_for_each(|it| names::check_pointer(&method.output(), it))?;
        Ok(method)
    }

    /// Fails if the value of a placeholder does not fit the type of its field.
    pub(crate) fn encode(
        &self,
        method: &MethodDescriptor,
        scope: &Scope<'_>,
    ) -> Result<Vec<u8>, Misfit> {
        message::encode(&method.input(), &self.body, scope)
    }
}

/// The `[grpc]` section, and all calls of a target file.
#[derive(Debug, Default)]
pub(crate) struct Api {
    pub(crate) file: String,
    pub(crate) text: String,
    /// Without any, the server is asked by reflection.
    pub(crate) protos: Vec<Spanned<Template>>,
    pub(crate) includes: Vec<Template>,
    /// The JSON pointers of `[[errors]]`, if the client uses gRPC.
    pub(crate) error_pointers: Vec<Spanned<String>>,
    pub(crate) calls: Mutex<Vec<Arc<Call>>>,
    /// The first mistake that showed only once the server was running.
    pub(crate) late_error: OnceLock<String>,
}

impl Api {
    pub(crate) fn add(&self, call: Call) -> Arc<Call> {
        let call = Arc::new(call);
        self.calls.lock().unwrap_or_else(PoisonError::into_inner).push(call.clone());
        call
    }

    /// Reads the `.proto` files, if there are any, and checks all calls. `here` is the target file's folder.
    pub(crate) fn load(&self, here: &Path) -> Result<(), FileError> {
        let Some(first) = self.protos.first() else { return Ok(()) };
        let words = [("here", here.display().to_string())];
        let scope = Scope { words: &words, ..Scope::EMPTY };
        let path = |it: &Template| here.join(it.expand(&scope, Escape::Plain));
        let protos = Vec::from_iter(self.protos.iter().map(|it| path(it.get_ref())));
        let pool = files::read(&protos, &Vec::from_iter(self.includes.iter().map(path)))
            .map_err(|it| FileError::at(&self.file, &self.text, first.span(), it.to_string()))?;
        self.resolve(&pool, |_| true).map_err(|it| self.error(it))
    }

    /// Checks the calls to the port of `call`, with the result of reflection there. `None` means that it has none.
    /// A mistake is also kept for [`Self::late_error`].
    pub(crate) fn reflect(&self, call: &Call, pool: Option<DescriptorPool>) -> Result<(), Misfit> {
        let result = match pool {
            Some(pool) => self.resolve(&pool, |it| it.port == call.port),
            None => Err(Misfit::new(
                call.name.span(),
                "the server does not offer reflection",
                "name its .proto files: grpc.proto = [\"kv.proto\"]",
            )),
        };
        result.inspect_err(|Misfit { span, message, help }| {
            let error = self.error(Misfit::new(span.clone(), message, help));
            self.late_error.get_or_init(|| error.to_string());
        })
    }

    fn resolve(&self, pool: &DescriptorPool, is_in: impl Fn(&Call) -> bool) -> Result<(), Misfit> {
        let mut calls = self.calls.lock().unwrap_or_else(PoisonError::into_inner).clone();
        calls.retain(|it| is_in(it));
        let methods = calls.iter().map(|it| it.check(pool)).collect::<Result<Vec<_>, _>>()?;
        // One rule serves all requests, so its field has to be in only one of the responses. With a typo, it would
        // never match, and a refused write would count as acknowledged.
        let to_clients = calls.iter().zip(&methods).filter(|(call, _)| call.port.is_none());
        let responses = Vec::from_iter(to_clients.map(|(_, method)| method.output()));
        // The details of a status can have any type.
        for pointer in
            self.error_pointers.iter().filter(|it| !it.get_ref().starts_with("/details/"))
        {
            let mut results = responses.iter().map(|it| names::check_pointer(it, pointer));
            if !results.clone().any(|it| it.is_ok()) {
                results.next_back().transpose()?;
            }
        }
        for (call, method) in calls.iter().zip(methods) {
            call.method.get_or_init(|| method);
        }
        Ok(())
    }

    fn error(&self, Misfit { span, message, help }: Misfit) -> FileError {
        FileError::at(&self.file, &self.text, span, message).with_help(help)
    }
}

#[cfg(test)]
mod tests;
