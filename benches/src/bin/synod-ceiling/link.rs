//! The loopback connection over which a follower gets its changes, as it would from a leader.
//!
//! A change is its size, then a partition, a size and the bytes for each batch. The deletion of
//! everything is a change without batches and with a size of `u32::MAX`.

use std::io::{self, Read};
use std::net::{Ipv4Addr, TcpListener, TcpStream};

use bytes::Buf;

use crate::store::{Change, write_all};

/// Bytes that a follower reads at a time, unless one change is larger.
const BUFFER_SIZE: usize = 4 << 20;

const DELETE_ALL: u32 = u32::MAX;

/// The leader's and the follower's end of a new connection.
pub(crate) fn connect() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let leader = TcpStream::connect(listener.local_addr()?)?;
    let (follower, _) = listener.accept()?;
    leader.set_nodelay(true)?;
    follower.set_nodelay(true)?;
    Ok((leader, follower))
}

pub(crate) fn send(socket: &TcpStream, change: &Change) -> io::Result<()> {
    let (size, batches) = match change {
        Change::Append(all) => (all.iter().map(|it| 8 + it.1.len() as u32).sum(), &all[..]),
        Change::DeleteAll => (DELETE_ALL, &[][..]),
    };
    let heads = batches.iter().map(|(at, it)| [at.to_be_bytes(), (it.len() as u32).to_be_bytes()]);
    let (size, heads) = (size.to_be_bytes(), heads.collect::<Vec<_>>());
    let parts = heads.iter().zip(batches).flat_map(|(head, it)| [head.as_flattened(), &it.1[..]]);
    write_all(socket, [&size[..]].into_iter().chain(parts))
}

/// Passes on all changes that have arrived together, until the leader is gone.
pub(crate) fn receive(
    mut socket: &TcpStream,
    mut handle: impl FnMut(&[Change<&[u8]>]) -> io::Result<()>,
) -> io::Result<()> {
    let (mut buffer, mut end) = (vec![0; BUFFER_SIZE], 0);
    loop {
        if end == buffer.len() {
            buffer.resize(2 * end, 0);
        }
        match socket.read(&mut buffer[end..])? {
            0 => return Ok(()),
            size => end += size,
        }
        let mut rest = &buffer[..end];
        let changes: Vec<_> = std::iter::from_fn(|| take_change(&mut rest)).collect();
        if !changes.is_empty() {
            handle(&changes)?;
            let used = end - rest.len();
            buffer.copy_within(used..end, 0);
            end -= used;
        }
    }
}

fn take_change<'a>(bytes: &mut &'a [u8]) -> Option<Change<&'a [u8]>> {
    let (size, rest) = bytes.split_first_chunk()?;
    if u32::from_be_bytes(*size) == DELETE_ALL {
        *bytes = rest;
        return Some(Change::DeleteAll);
    }
    let (mut body, rest) = rest.split_at_checked(u32::from_be_bytes(*size) as usize)?;
    *bytes = rest;
    let mut batches = Vec::new();
    while !body.is_empty() {
        let (partition, size) = (body.get_i32(), body.get_u32() as usize);
        batches.push((partition, body.split_off(..size)?));
    }
    Some(Change::Append(batches))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_of_any_size_arrive_whole_and_in_order() {
        let (leader, follower) = connect().expect("a connection");
        let batches = |size| vec![(3, vec![1; size].into()), (-1, vec![2; 5].into())];
        let [small, large] = [0, 3 * BUFFER_SIZE].map(|size| Change::Append(batches(size)));
        let sent = [small, Change::DeleteAll, large, Change::Append(Vec::new())];
        let mut expected = sent.iter();
        std::thread::scope(|scope| {
            let sent = &sent;
            scope.spawn(move || sent.iter().for_each(|it| send(&leader, it).expect("sent")));
            let received = receive(&follower, |changes| {
                for change in changes {
                    match (change, expected.next().expect("no more than were sent")) {
                        (Change::Append(got), Change::Append(sent)) => {
                            assert!(sent.iter().map(|it| (it.0, &it.1[..])).eq(got.clone()));
                        }
                        pair => assert!(matches!(pair, (Change::DeleteAll, Change::DeleteAll))),
                    }
                }
                Ok(())
            });
            received.expect("received");
        });
        assert_eq!(expected.len(), 0);
    }
}
