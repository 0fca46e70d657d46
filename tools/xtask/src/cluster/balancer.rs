//! A round-robin TCP load balancer for loopback, with two threads per connection.

use std::io;
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::thread;

/// Forwards each connection to the next of `ports` that accepts it. Never returns.
pub(super) fn serve(listener: &TcpListener, ports: Vec<u16>) {
    let count = ports.len();
    let mut turns = ports.into_iter().cycle();
    for client in listener.incoming() {
        let forwarded = client.and_then(|client| {
            let connect = |port| TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok();
            let Some(relay) = turns.by_ref().take(count).find_map(connect) else {
                // All relays have exited, so the cluster is stopping.
                return Ok(());
            };
            copy(client.try_clone()?, relay.try_clone()?)?;
            copy(relay, client)
        });
        if let Err(error) = forwarded {
            eprintln!("The load balancer dropped a connection: {error}");
        }
    }
}

/// Copies bytes from `from` to `to` in a new thread, and shuts `to` down when the stream ends.
fn copy(mut from: TcpStream, mut to: TcpStream) -> io::Result<()> {
    to.set_nodelay(true)?;
    let forward = move || {
        let how = match io::copy(&mut from, &mut to) {
            Ok(_) => Shutdown::Write,
            Err(_) => Shutdown::Both,
        };
        // This fails only if the connection is already closed.
        let _ = to.shutdown(how);
    };
    thread::Builder::new().spawn(forward).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;

    fn listen() -> (TcpListener, u16) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        (listener, port)
    }

    /// Starts a mock relay that answers `requests` connections with `name` followed by their input. It stops listening
    /// before the last answer.
    fn backend(name: &'static str, requests: usize) -> u16 {
        let (listener, port) = listen();
        let answer = move |mut stream: TcpStream| {
            let request = io::read_to_string(&mut stream).unwrap();
            write!(stream, "{name}{request}").unwrap();
        };
        thread::spawn(move || {
            for _ in 1..requests {
                answer(listener.accept().unwrap().0);
            }
            let (last, _) = listener.accept().unwrap();
            drop(listener);
            answer(last);
        });
        port
    }

    #[test]
    fn connections_are_distributed_round_robin_and_skip_exited_relays() {
        let ports = vec![backend("a", 3), backend("b", 1)];
        let (listener, port) = listen();
        thread::spawn(move || serve(&listener, ports));
        let answers = [1, 2, 3, 4].map(|request| {
            let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
            write!(stream, "{request}").unwrap();
            stream.shutdown(Shutdown::Write).unwrap();
            io::read_to_string(stream).unwrap()
        });
        assert_eq!(answers, ["a1", "b2", "a3", "a4"]);
    }
}
