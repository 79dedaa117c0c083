//! Emulates `setsockopt` and `getsockopt` for TCP sockets. Most options are stored but have no effect.

use std::mem::offset_of;

use nix::libc;

use super::{take_error, write_sized};
use crate::network::State;
use crate::tracer::Tracer;
use crate::tracer::call::{Call, CallResult, Reply, SUCCESS, int, size};

/// The maximum stored size of an option's value, in bytes.
const MAX_OPTION: usize = 64;
/// The options that are passed to the kernel, because they work the same on the underlying Unix socket.
const KERNEL_OPTIONS: [i32; 4] = [libc::SO_ACCEPTCONN, libc::SO_RCVTIMEO, libc::SO_SNDTIMEO, libc::SO_TYPE];
const SEGMENT_SIZE: i32 = 1460;

impl Tracer {
    pub(in crate::tracer) fn set_option(&mut self, call: &Call) -> CallResult {
        let [_, level, name, value, length, _] = call.arguments();
        let option = (int(level), int(name));
        let Some((id, _)) = self.socket_of(call)?.filter(|_| !is_for_kernel(option)) else {
            return Ok(Reply::Kernel);
        };
        let mut bytes = vec![0; size(int(length).unsigned_abs().into()).min(MAX_OPTION)];
        call.read(value, &mut bytes)?;
        self.tcp_socket(id).expect("it was just found").options.insert(option, bytes);
        SUCCESS
    }

    pub(in crate::tracer) fn get_option(&mut self, call: &Call) -> CallResult {
        let [_, level, name, value, length, _] = call.arguments();
        let option = (int(level), int(name));
        let Some((id, file)) = self.socket_of(call)?.filter(|_| !is_for_kernel(option)) else {
            return Ok(Reply::Kernel);
        };
        let socket = self.tcp_socket(id).expect("it was just found");
        if option == (libc::IPPROTO_TCP, libc::TCP_INFO) {
            write_sized(call, value, length, &tcp_info(&socket.state))?;
            return SUCCESS;
        }
        let number = match option {
            (libc::SOL_SOCKET, libc::SO_ERROR) => take_error(socket, &file).map_or(0, |error| error as i32),
            (libc::SOL_SOCKET, libc::SO_DOMAIN) => libc::AF_INET,
            (libc::SOL_SOCKET, libc::SO_PROTOCOL) => libc::IPPROTO_TCP,
            (libc::SOL_SOCKET, libc::SO_SNDBUF | libc::SO_RCVBUF) => 1 << 17,
            (libc::IPPROTO_TCP, libc::TCP_MAXSEG) => SEGMENT_SIZE,
            _ => 0,
        };
        let bytes = socket.options.get(&option).cloned().unwrap_or_else(|| number.to_ne_bytes().into());
        write_sized(call, value, length, &bytes)?;
        SUCCESS
    }
}

fn is_for_kernel((level, name): (i32, i32)) -> bool {
    level == libc::SOL_SOCKET && KERNEL_OPTIONS.contains(&name)
}

/// Returns a `tcp_info` with the socket's state and segment size. All other fields are zero.
fn tcp_info(state: &State) -> [u8; size_of::<libc::tcp_info>()] {
    let mut info = [0; size_of::<libc::tcp_info>()];
    // These are the kernel's numbers for the states of TCP.
    info[0] = match state {
        State::Connected(_) => 1,
        State::Connecting => 2,
        State::New | State::Closed => 7,
        State::Listening(_) => 10,
    };
    for offset in [offset_of!(libc::tcp_info, tcpi_snd_mss), offset_of!(libc::tcp_info, tcpi_rcv_mss)] {
        info[offset..][..4].copy_from_slice(&SEGMENT_SIZE.to_ne_bytes());
    }
    info
}
