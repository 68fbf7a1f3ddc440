//! Raft's messages between nodes, as protobuf over TCP, with a thread for each connection.

use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{self, Sender, SyncSender};
use std::thread;
use std::time::Duration;

use protobuf::Message as _;
use raft::prelude::{Message, MessageType};

use crate::node::Input;

const TIMEOUT: Duration = Duration::from_secs(1);

pub fn listen(listener: TcpListener, inputs: Sender<Input>) {
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let inputs = inputs.clone();
            thread::spawn(move || receive(BufReader::new(stream), &inputs));
        }
    });
}

fn receive(mut stream: BufReader<TcpStream>, inputs: &Sender<Input>) -> io::Result<()> {
    loop {
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let mut body = vec![0; u32::from_le_bytes(length) as usize];
        stream.read_exact(&mut body)?;
        _ = inputs.send(Input::Peer(Message::parse_from_bytes(&body)?));
    }
}

/// Starts the thread that sends to one peer.
pub fn connect(address: SocketAddr, inputs: Sender<Input>) -> SyncSender<Message> {
    let (sender, messages) = mpsc::sync_channel::<Message>(256);
    thread::spawn(move || {
        let mut connection = None;
        for message in messages {
            connection = send(address, connection, &message).ok();
            let is_snapshot = message.msg_type == MessageType::MsgSnapshot;
            if is_snapshot || connection.is_none() {
                _ = inputs.send(Input::Sent {
                    to: message.to,
                    is_snapshot,
                    ok: connection.is_some(),
                });
            }
        }
    });
    sender
}

fn send(address: SocketAddr, open: Option<TcpStream>, message: &Message) -> io::Result<TcpStream> {
    let mut stream = match open {
        Some(stream) => stream,
        None => {
            let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
            stream.set_nodelay(true)?;
            stream.set_write_timeout(Some(TIMEOUT))?;
            stream
        }
    };
    let body = message.write_to_bytes()?;
    stream.write_all(&[&(body.len() as u32).to_le_bytes()[..], &body].concat())?;
    Ok(stream)
}
