//! A connection that sends one command at a time, and parses the reply.

use std::io::{BufRead as _, BufReader, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use crate::fixtures::wait::TIMEOUT;

/// A parsed reply. The first field is a bulk string's content, or the header line of any other type. The
/// second holds the elements of an aggregate.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Reply(pub(crate) String, pub(crate) Vec<Reply>);

impl Reply {
    /// Formats the reply on one line, such as `*2 :1 text`.
    pub(crate) fn line(&self) -> String {
        self.1.iter().fold(self.0.clone(), |line, element| format!("{line} {}", element.line()))
    }
}

pub(crate) struct Client(BufReader<TcpStream>);

impl Client {
    pub(crate) fn connect(address: SocketAddr) -> Client {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        Client(BufReader::new(stream))
    }

    pub(crate) fn send(&mut self, command: &str) -> &mut Client {
        self.0.get_mut().write_all(format!("{command}\r\n").as_bytes()).unwrap();
        self
    }

    pub(crate) fn receive(&mut self) -> Reply {
        let mut line = String::new();
        assert!(self.0.read_line(&mut line).unwrap() > 0, "the connection ended");
        line.truncate(line.len() - 2);
        let elements = match (&line[..1], line[1..].parse::<usize>()) {
            ("$", Ok(length)) => {
                let mut text = vec![0; length + 2];
                self.0.read_exact(&mut text).unwrap();
                line = text[..length].escape_ascii().to_string();
                0
            }
            ("*" | "~" | ">", Ok(count)) => count,
            ("%", Ok(count)) => 2 * count,
            _ => 0,
        };
        Reply(line, (0..elements).map(|_| self.receive()).collect())
    }

    /// True if the server closes the connection without sending anything more.
    pub(crate) fn is_closed(&mut self) -> bool {
        self.0
            .read(&mut [0])
            .map_or_else(|error| error.kind() == ErrorKind::ConnectionReset, |length| length == 0)
    }

    /// Sends commands separated by `; `, and returns the last reply.
    pub(crate) fn ask(&mut self, commands: &str) -> String {
        commands.split("; ").fold(String::new(), |_, command| self.send(command).receive().line())
    }
}
