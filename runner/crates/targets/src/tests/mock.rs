//! A server that records its requests and sends scripted replies, in each protocol that a target file can use.

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::{BoxFuture, MessageChannel, NoResponse};

const API: &str = r#"syntax = "proto3"; import "message.proto";
service KV { rpc Do(M) returns (M); rpc Do2(M) returns (M); }"#;
/// A name with a 2 lets a variant of a target file point to another field.
const MESSAGE: &str = r#"syntax = "proto3"; message M {
string key = 1; string value = 2; string value2 = 3; repeated string list = 4;
repeated string list2 = 5; map<string, M> groups = 6; bool done = 7; bool done2 = 8; }"#;
/// Passes its arguments to the server, and prints the reply. With `shim`, it does so for each line of its input.
const PROGRAM: &str = r#"exec 3<>/dev/tcp/127.0.0.1/PORT
if [ "$1" != shim ]; then echo "run $*" >&3; read -r code text <&3; echo "$text"; exit "$code"; fi
while read -r line; do
  echo "run $* $line" >&3; read -r code text <&3
  id=${line#*'"id":'}
  echo "{\"id\":${id%%,*},${text:-\"ok\":true}}"
done"#;

static DESCRIPTOR: LazyLock<MessageDescriptor> = LazyLock::new(|| {
    let file = protox::file::File::from_source("message.proto", MESSAGE).unwrap();
    let mut pool = DescriptorPool::new();
    pool.add_file_descriptor_proto(file.file_descriptor_proto().clone()).unwrap();
    pool.get_message_by_name("M").unwrap()
});

/// The code of a gRPC or SQL reply that reports no error, and has no result either.
const NO_BODY: u16 = 99;

type Stream = BufReader<TcpStream>;

#[derive(Default)]
pub(super) struct Script {
    /// Each is a status or exit code, a space and a text. Without one, the server reports success.
    pub(super) replies: VecDeque<String>,
    pub(super) requests: Vec<String>,
    /// The reply to every request while `replies` is empty.
    pub(super) standing: Option<String>,
    /// No reply is sent while this is locked.
    pub(super) gate: Arc<tokio::sync::Mutex<()>>,
}

pub(super) struct Mock {
    pub(super) ports: Vec<u16>,
    script: Arc<Mutex<Script>>,
    _listeners: tokio::task::JoinSet<()>,
}

impl Mock {
    /// Listens on two ports, and writes the program `ctl` and the `.proto` files to `folder`.
    pub(super) async fn start(folder: &Path) -> Self {
        let (mut ports, mut listeners) = (Vec::new(), tokio::task::JoinSet::new());
        let script = Arc::<Mutex<Script>>::default();
        for name in ["PORT1", "PORT2"] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            ports.push(listener.local_addr().unwrap().port());
            let port = Port { name, script: script.clone() };
            listeners.spawn(async move {
                while let Ok((stream, _)) = listener.accept().await {
                    stream.set_nodelay(true).unwrap();
                    tokio::spawn(port.clone().serve(stream));
                }
            });
        }
        std::fs::create_dir(folder.join("swapped")).unwrap();
        for (name, text) in [
            ("ctl", PROGRAM.replace("PORT", &ports[0].to_string())),
            ("kv.proto", API.to_owned()),
            ("message.proto", MESSAGE.to_owned()),
            (
                "swapped/message.proto",
                MESSAGE.replace("key = 1; string value", "value = 1; string key"),
            ),
        ] {
            std::fs::write(folder.join(name), text).unwrap();
        }
        Self { ports, script, _listeners: listeners }
    }

    /// A Maelstrom node with the same script.
    pub(super) fn channel(&self) -> Box<dyn MessageChannel> {
        Box::new(Port { name: "", script: self.script.clone() })
    }

    pub(super) fn script(&self) -> MutexGuard<'_, Script> {
        self.script.lock().unwrap()
    }
}

#[derive(Clone)]
struct Port {
    name: &'static str,
    script: Arc<Mutex<Script>>,
}

impl MessageChannel for Port {
    fn ask(
        &mut self,
        _: u32,
        body: Value,
        time: Duration,
    ) -> BoxFuture<'_, Result<Value, NoResponse>> {
        Box::pin(async move {
            let reply = tokio::time::timeout(time, self.reply(&body.to_string(), 0)).await;
            let reply = reply.ok().and_then(|it| serde_json::from_str(&it.1).ok());
            reply.ok_or(NoResponse { is_sent: true, reason: "no reply".into() })
        })
    }
}

impl Port {
    fn record(&self, request: &str) {
        let port = if request.starts_with("run ") { "" } else { self.name };
        self.script.lock().unwrap().requests.push(format!("{port} {request}").trim().to_owned());
    }

    /// Records a request, and returns the code and the text of its reply.
    async fn reply(&self, request: &str, success: u16) -> (u16, String) {
        self.record(request);
        let (reply, gate) = {
            let mut script = self.script.lock().unwrap();
            (
                script
                    .replies
                    .pop_front()
                    .or(script.standing.clone())
                    .unwrap_or(success.to_string()),
                script.gate.clone(),
            )
        };
        drop(gate.lock().await);
        let (code, text) = reply.split_once(' ').unwrap_or((&reply, ""));
        (code.parse().unwrap(), text.replace("\\n", "\n"))
    }

    async fn serve(self, stream: TcpStream) -> io::Result<()> {
        let mut start = [0; 2];
        stream.peek(&mut start).await?;
        if &start == b"PR" {
            return self.grpc(stream).await.map_err(io::Error::other);
        }
        let mut stream = BufReader::new(stream);
        if start[0] == 0 {
            return self.postgres(stream).await;
        }
        loop {
            let first = line(&mut stream).await?;
            let response = match first.strip_prefix('*') {
                Some(count) => self.redis(&mut stream, count.parse().unwrap()).await?,
                None if first.starts_with("run ") => {
                    let (code, text) = self.reply(&first, 0).await;
                    format!("{code} {text}\n")
                }
                None => self.http(&mut stream, &first).await?,
            };
            stream.write_all(response.as_bytes()).await?;
        }
    }

    async fn http(&self, stream: &mut Stream, first: &str) -> io::Result<String> {
        let (mut request, mut body) = (first.replace(" HTTP/1.1", ""), Vec::new());
        while let Some((name, value)) = line(stream).await?.split_once(": ") {
            match name {
                "content-length" => body.resize(value.parse().unwrap(), 0),
                "host" | "content-type" | "connection" => {}
                _ => request += &format!(" [{name}: {value}]"),
            }
        }
        stream.read_exact(&mut body).await?;
        let (status, text) =
            self.reply(&format!("{request} {}", String::from_utf8_lossy(&body)), 200).await;
        Ok(format!(
            "HTTP/1.1 {status} X\r\nx-index: 41\r\ncontent-length: {}\r\n\r\n{text}",
            text.len()
        ))
    }

    async fn redis(&self, stream: &mut Stream, words: usize) -> io::Result<String> {
        let mut request = "redis".to_owned();
        for _ in 0..words {
            line(stream).await?;
            request += &format!(" {}", line(stream).await?);
        }
        let (code, text) = self.reply(&request, 0).await;
        Ok(format!("{}{text}\r\n", if code == 0 { '+' } else { '-' }))
    }

    /// Messages are in Protobuf's text format. Only `API` is implemented, and other requests are shown as bytes.
    async fn grpc(self, stream: TcpStream) -> Result<(), h2::Error> {
        let mut connection = h2::server::handshake(stream).await?;
        while let Some(call) = connection.accept().await {
            let (request, respond) = call?;
            tokio::spawn(self.clone().grpc_call(request, respond));
        }
        Ok(())
    }

    async fn grpc_call(
        self,
        request: http::Request<h2::RecvStream>,
        mut respond: h2::server::SendResponse<Bytes>,
    ) -> Result<(), h2::Error> {
        let (head, mut body) = request.into_parts();
        let message = body.data().await.unwrap()?.split_off(5);
        let own = head.headers.iter().filter(|(name, _)| name.as_str().starts_with("x-"));
        let own: String =
            own.map(|(name, it)| format!(" [{name}: {}]", it.to_str().unwrap())).collect();
        let (code, text) = match head.uri.path() {
            path if path.starts_with("/KV/") => {
                let message = DynamicMessage::decode(DESCRIPTOR.clone(), message).unwrap();
                self.reply(&format!("grpc {path}{own} {}", message.to_text_format()), 0).await
            }
            path => {
                self.reply(&format!("grpc {path} {message:?}"), tonic::Code::Unimplemented as u16)
                    .await
            }
        };
        let message =
            DynamicMessage::parse_text_format(DESCRIPTOR.clone(), &text).unwrap().encode_to_vec();
        let response = http::Response::builder().header("content-type", "application/grpc");
        let mut stream = respond.send_response(response.body(()).unwrap(), false)?;
        if code != NO_BODY {
            stream.send_data(
                [&[0], &(message.len() as u32).to_be_bytes()[..], &message].concat().into(),
                false,
            )?;
        }
        stream.send_trailers(
            [(http::HeaderName::from_static("grpc-status"), (code % NO_BODY).into())]
                .into_iter()
                .collect(),
        )
    }

    /// Asks for a password. Every statement changes one row, and returns the text of its reply, if there is one.
    /// The code 1 adds an error, 2 repeats the row, and 3 selects nothing.
    async fn postgres(self, mut stream: Stream) -> io::Result<()> {
        let message = |tag: u8, body: &[u8]| {
            [&[tag], &(body.len() as u32 + 4).to_be_bytes()[..], body].concat()
        };
        self.record(&format!("login {}", postgres_words(&mut stream).await?));
        stream.write_all(&message(b'R', &[0, 0, 0, 3])).await?;
        let mut state = b"I";
        loop {
            let (tag, words) = (stream.read_u8().await?, postgres_words(&mut stream).await?);
            let mut parts = Vec::new();
            match tag {
                b'p' => {
                    self.record(&format!("password {words}"));
                    parts.push(message(b'R', &[0; 4]));
                }
                b'P' => self.record(&format!("prepare {words}")),
                b'Q' => {
                    self.record(&words);
                    parts.push(message(b'C', format!("{words}\0").as_bytes()));
                    state = b"I";
                }
                b'B' => {
                    let (code, row) = self.reply(&format!("execute {words}"), 0).await;
                    let column = [&[0, 1, 0, 0, 0, row.len() as u8], row.as_bytes()].concat();
                    parts.extend((!row.is_empty()).then(|| message(b'D', &column)));
                    parts.extend(match code {
                        0 => vec![message(b'C', b"UPDATE 1\0")],
                        1 => {
                            vec![message(b'C', b"UPDATE 1\0"), message(b'E', b"CXX000\0Mlost\0\0")]
                        }
                        2 => vec![message(b'D', &column), message(b'C', b"SELECT 2\0")],
                        NO_BODY => vec![message(b'I', b"")],
                        _ => vec![message(b'C', b"SELECT 0\0")],
                    });
                    state = if words == "begin" { b"T" } else { state };
                }
                _ => {}
            }
            parts.extend(b"pQS".contains(&tag).then(|| message(b'Z', state)));
            stream.write_all(&parts.concat()).await?;
        }
    }
}

async fn line(stream: &mut Stream) -> io::Result<String> {
    let mut line = String::new();
    match stream.read_line(&mut line).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(line.trim_end_matches(['\r', '\n']).to_owned()),
    }
}

/// The texts in a message. Counts and lengths are control characters, because all values are short.
async fn postgres_words(stream: &mut Stream) -> io::Result<String> {
    let mut body = vec![0; stream.read_u32().await? as usize - 4];
    stream.read_exact(&mut body).await?;
    let text = String::from_utf8_lossy(&body);
    Ok(Vec::from_iter(text.split(char::is_control).filter(|it| !it.is_empty())).join(" "))
}
