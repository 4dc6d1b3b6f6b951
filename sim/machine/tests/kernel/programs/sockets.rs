//! A test program for Unix sockets between processes on one machine.

use std::{
    io::{self, Read as _, Write as _},
    os::{
        fd::AsRawFd as _,
        unix::net::{UnixDatagram, UnixListener, UnixStream},
    },
    thread,
    time::Duration,
};

use super::c::{self, sleep_ms};

pub fn unix_sockets() -> io::Result<()> {
    let (mut one, mut other) = UnixStream::pair()?;
    let receive = |flags: i32, bytes: &mut [u8]| {
        // SAFETY: the buffer outlives the call.
        let received = unsafe { libc::recv(other.as_raw_fd(), bytes.as_mut_ptr().cast(), bytes.len(), flags) };
        c::show(c::checked(received as i64))
    };
    println!("without waiting: {}", receive(libc::MSG_DONTWAIT, &mut [0]));
    let writer = thread::spawn(move || {
        for _ in 0..3 {
            sleep_ms(5);
            one.write_all(&[1; 100]).expect("the reader is there");
        }
        one
    });
    println!("all bytes: {}", receive(libc::MSG_WAITALL, &mut [0; 300]));
    let mut one = writer.join().expect("no thread panics");
    other.set_read_timeout(Some(Duration::from_millis(5)))?;
    println!("in time: {}", other.read(&mut [0]).map_err(|error| error.kind()).is_err());
    other.set_read_timeout(None)?;
    let reader = thread::spawn(move || other.read_to_end(&mut Vec::new()));
    one.write_all(&vec![2; 1 << 20])?;
    drop(one);
    println!("many bytes: {:?}", reader.join().expect("no thread panics")?);

    // SAFETY: the descriptors, buffers and vectors outlive the calls.
    unsafe {
        let mut pair = [0; 2];
        libc::socketpair(libc::AF_UNIX, libc::SOCK_SEQPACKET, 0, pair.as_mut_ptr());
        let part = |bytes: &[u8]| libc::iovec { iov_base: bytes.as_ptr().cast_mut().cast(), iov_len: bytes.len() };
        let parts = [part(b"four"), part(b"sixsix")];
        let mut buffer = [0u8; 20_000];
        let mut read = || libc::read(pair[1], buffer.as_mut_ptr().cast(), buffer.len());
        println!("sent {} in two parts, received {}", libc::writev(pair[0], parts.as_ptr(), 2), read());
        println!("sent {}, received {}", libc::write(pair[0], [3u8; 9_000].as_ptr().cast(), 9_000), read());
    }

    let listener = UnixListener::bind("socket")?;
    let client = thread::spawn(|| {
        let mut stream = UnixStream::connect("socket")?;
        stream.write_all(b"hello")?;
        stream.read(&mut [0])
    });
    let (mut stream, _) = listener.accept()?;
    let mut text = [0; 5];
    stream.read_exact(&mut text)?;
    drop(stream);
    println!("{:?}, then {}", str::from_utf8(&text), client.join().expect("no thread panics")?);
    drop(listener);
    println!("nobody listens: {:?}", UnixStream::connect("socket").map_err(|error| error.kind()).err());

    // The buffer of the receiver is full, so the sender waits.
    let receiver = UnixDatagram::bind("datagrams")?;
    let sender = thread::spawn(|| {
        let socket = UnixDatagram::unbound()?;
        (0..1_000).try_fold(0, |sum, _| Ok::<_, io::Error>(sum + socket.send_to(b"letter", "datagrams")?))
    });
    let received: usize = (0..1_000).map(|_| receiver.recv(&mut [0; 100]).unwrap_or(0)).sum();
    println!("{received} bytes of {}", sender.join().expect("no thread panics")?);
    Ok(())
}
