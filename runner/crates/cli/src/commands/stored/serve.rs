//! `whitewater serve`: serves stored runs and the current run to a web browser.

use std::net::{IpAddr, Ipv4Addr};

use anyhow::Context;
use clap::Args;
use tokio::net::TcpListener;
use whitewater_engine::machine::environment;

use crate::commands::stored::web::{Access, LIVE, TOKEN_LENGTH_MIN, serve};
use crate::console::exit::{Exit, SetupError, usage};
use crate::console::flags::StoreArguments;
use crate::console::progress::print;
use crate::console::signals::Signals;

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ServeArguments {
    #[command(flatten)]
    pub(crate) store: StoreArguments,
    /// Port to listen on, or 0 for any free port
    #[arg(long, default_value_t = 7070)]
    pub(crate) port: u16,
    /// Listen on this address, so that other machines can connect (0.0.0.0 for all addresses).
    /// Needs --token
    #[arg(long, value_name = "ADDRESS", value_parser = address, default_value_t = IpAddr::V4(Ipv4Addr::LOCALHOST), hide_default_value = true)]
    pub(crate) listen: IpAddr,
    /// Access token that clients must present: at least 16 letters and digits
    #[arg(long, env = "WHITEWATER_TOKEN", hide_env_values = true, value_name = "TOKEN")]
    pub(crate) token: Option<String>,
}

const EXAMPLES: &str = "\
Examples:
  # Serve to this machine only
  whitewater serve
  # Serve to anyone who has the token
  whitewater serve --listen 0.0.0.0 --token $(openssl rand -hex 16)

The server is read-only and serves only the files of runs. Stop it with Ctrl-C.";

/// Serves until Ctrl-C.
pub(crate) fn run(arguments: &ServeArguments) -> anyhow::Result<Exit> {
    let token = arguments.token.clone();
    if let Some(reason) = refusal(arguments.listen, token.as_deref()) {
        return Err(usage(reason));
    }
    let root = &arguments.store.runs_dir;
    if !root.is_dir() {
        return Err(usage(format!(
            "the folder {} does not exist; pass an existing one with --runs-dir",
            root.display()
        )));
    }
    let machine = environment::host();
    let access = Access { address: arguments.listen, machine, token };
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(async {
        let wanted = (arguments.listen, arguments.port);
        let listener = TcpListener::bind(wanted).await.map_err(|error| {
            let (address, port) = wanted;
            SetupError::Environment(format!(
                "could not listen on {address} port {port}: {error}; choose another port with \
                 --port"
            ))
        })?;
        let bound = listener.local_addr().context("read the address")?;
        // Print the host name, because a link to 0.0.0.0 would not work from another machine.
        let address = match bound.ip().is_unspecified() {
            true => format!("{}:{}", access.machine, bound.port()),
            false => bound.to_string(),
        };
        let query = access.token.as_ref().map(|token| format!("?token={token}"));
        let query = query.unwrap_or_default();
        print(&format!(
            "runs              http://{address}/{query}\nrun in progress   http://{address}{LIVE}{query}\n"
        ));
        let mut signals = Signals::listen()?;
        tokio::select! {
            ended = serve(listener, root.clone(), access) => ended?,
            // A signal is the normal way to end this command.
            _ = signals.next() => {}
        }
        Ok(Exit::Pass)
    })
}

#[derive(Debug, thiserror::Error)]
#[error("expected an IP address such as 0.0.0.0 or ::1")]
struct InvalidAddress;

fn address(text: &str) -> Result<IpAddr, InvalidAddress> {
    text.parse().map_err(|_| InvalidAddress)
}

/// Returns an error message if this combination of address and token is unsafe.
fn refusal(listen: IpAddr, token: Option<&str>) -> Option<String> {
    let Some(token) = token else {
        let message = format!("--listen {listen} allows access from other machines; add --token");
        return (!listen.is_loopback()).then_some(message);
    };
    let is_plain = token.chars().all(|c| c.is_ascii_alphanumeric());
    let is_good = is_plain && token.len() >= TOKEN_LENGTH_MIN;
    (!is_good).then(|| {
        format!(
            "--token must be at least {TOKEN_LENGTH_MIN} characters, all letters or digits; \
             generate one with `openssl rand -hex 16`"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remote_access_needs_a_strong_token() {
        let (here, everywhere) = ("127.0.0.1".parse().unwrap(), "0.0.0.0".parse().unwrap());
        let good = "0123456789abcdef";
        assert_eq!(refusal(here, None), None);
        assert_eq!(refusal(everywhere, Some(good)), None);
        assert!(refusal(everywhere, None).unwrap().contains("add --token"));
        for wrong in ["", "short", "0123456789abcde;", "0123456789abcde"] {
            assert!(refusal(here, Some(wrong)).is_some(), "{wrong}");
        }
    }
}
