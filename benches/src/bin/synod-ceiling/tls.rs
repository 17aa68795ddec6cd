//! Throughput of rustls alone: one thread encrypts into a loopback socket, and another decrypts.

use std::error::Error;
use std::io::{self, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, thread};

use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};
use synod_client::security::{pem, provider};

/// Bytes of one system call, as in the broker.
const PIECE_SIZE: usize = 256 << 10;

pub(crate) fn run(certificates: &Path, time: Duration) -> Result<(), Box<dyn Error + Send + Sync>> {
    let file = |name| fs::read(certificates.join(name)).map_err(|error| format!("{name}: {error}"));
    let server = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(
            pem::certificates(&file("node-1.pem")?)?,
            pem::private_key(&file("node-1.key")?)?,
        )?;
    let client = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(pem::authorities(&file("ca.pem")?)?)
        .with_no_client_auth();
    let server = ServerConnection::new(server.into())?;
    let mut client = ClientConnection::new(client.into(), "localhost".try_into()?)?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let mut socket = TcpStream::connect(listener.local_addr()?)?;
    let sending = thread::spawn(move || send(server, listener.accept()?.0, time));
    client.complete_io(&mut socket)?;
    let (mut socket, mut piece) =
        (BufReader::with_capacity(PIECE_SIZE, socket), vec![0; PIECE_SIZE]);
    let (began, mut size) = (Instant::now(), 0);
    while client.read_tls(&mut socket)? > 0 {
        let ready = client.process_new_packets()?.plaintext_bytes_to_read();
        client.reader().read_exact(&mut piece[..ready])?;
        size += ready;
    }
    let rate = size as f64 / 1e6 / began.elapsed().as_secs_f64();
    sending.join().or(Err("the sender panicked"))??;
    Ok(writeln!(io::stdout(), "one loopback stream through rustls: {rate:.0} MB/s")?)
}

fn send(mut tls: ServerConnection, mut socket: TcpStream, time: Duration) -> io::Result<()> {
    tls.set_buffer_limit(None);
    let (piece, began) = (vec![1; PIECE_SIZE], Instant::now());
    let mut stream = rustls::Stream::new(&mut tls, &mut socket);
    while began.elapsed() < time {
        stream.write_all(&piece)?;
    }
    stream.flush()
}
