//! Passes the requests of the watch and lease workloads to a test's client.

use std::pin::Pin;

use whitewater_target::coordination::{Request, Response};

use crate::api::coordination::{Leases, Watches};
use crate::api::error::ClientError;

type Pending<'a> = Pin<Box<dyn Future<Output = Result<Response, ClientError>> + 'a>>;
pub(super) type Handler<C> = fn(&mut C, Request) -> Pending<'_>;

pub(super) fn nothing<C>(_: &mut C, _: Request) -> Pending<'_> {
    Box::pin(async { Err(ClientError::failed("the client has no such operation")) })
}

pub(super) fn watches<C: Watches>(client: &mut C, request: Request) -> Pending<'_> {
    Box::pin(async move {
        match request {
            Request::Put { key, value } => {
                Ok(Response::Done(Some(client.put(&key, &value).await?)))
            }
            Request::Delete { key } => client.delete(&key).await.map(Response::Done),
            Request::Compact(revision) => {
                client.compact(revision).await.map(|()| Response::Done(None))
            }
            Request::Watch(watch) => client.watch(&watch).await.map(Response::Notified),
            other => nothing(client, other).await,
        }
    })
}

pub(super) fn leases<C: Leases>(client: &mut C, request: Request) -> Pending<'_> {
    Box::pin(async move {
        match request {
            Request::Acquire(lease) => {
                Ok(client.acquire(&lease).await?.map_or(Response::Refused, Response::Granted))
            }
            Request::Renew(lease) => Ok(if client.renew(&lease).await? {
                Response::Done(None)
            } else {
                Response::Refused
            }),
            Request::Release(lease) => client.release(&lease).await.map(|()| Response::Done(None)),
            other => nothing(client, other).await,
        }
    })
}
