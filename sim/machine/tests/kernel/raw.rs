//! Safe wrappers for socket options and control messages that rustix lacks.

#![allow(unsafe_code, reason = "std and rustix have no safe form of these calls")]

use std::{io, mem, os::fd::AsRawFd};

use crate::programs::c::checked;

/// The level and the name of a socket option, or the level and the type of a control message.
pub type Name = (i32, i32);

/// The size of `struct cmsghdr`.
const HEADER_BYTES: usize = 16;

pub fn set(socket: &impl AsRawFd, name: Name, value: i32) -> io::Result<()> {
    set_bytes(socket, name, &value.to_ne_bytes())
}

pub fn set_bytes(socket: &impl AsRawFd, (level, option): Name, value: &[u8]) -> io::Result<()> {
    // SAFETY: the call gets the length of the slice.
    let result =
        unsafe { libc::setsockopt(socket.as_raw_fd(), level, option, value.as_ptr().cast(), value.len() as u32) };
    checked(result.into()).map(drop)
}

pub fn get(socket: &impl AsRawFd, (level, option): Name, mut length: u32) -> io::Result<Vec<u8>> {
    let mut value = vec![0_u8; length as usize];
    // SAFETY: the call gets the length of the vector.
    checked(
        unsafe { libc::getsockopt(socket.as_raw_fd(), level, option, value.as_mut_ptr().cast(), &mut length) }.into(),
    )?;
    value.truncate(length as usize);
    Ok(value)
}

/// Returns a header that points to the given buffers.
fn header(parts: &mut [io::IoSliceMut<'_>], control: &mut [u8]) -> libc::msghdr {
    // SAFETY: all zeroes are a valid header.
    let mut header: libc::msghdr = unsafe { mem::zeroed() };
    header.msg_iov = parts.as_mut_ptr().cast();
    header.msg_iovlen = parts.len();
    header.msg_control = control.as_mut_ptr().cast();
    header.msg_controllen = control.len();
    header
}

/// Sends `length` zeros with one control message on a connected socket.
pub fn send(socket: &impl AsRawFd, length: usize, (level, kind): Name, value: &[u8]) -> io::Result<i64> {
    let mut control =
        [&(HEADER_BYTES + value.len()).to_ne_bytes()[..], &level.to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
    let mut data = vec![0; length];
    let mut parts = [io::IoSliceMut::new(&mut data)];
    // SAFETY: the buffers outlive the call.
    checked(unsafe { libc::sendmsg(socket.as_raw_fd(), &header(&mut parts, &mut control), 0) } as i64)
}

/// The result of `recvmsg`.
#[derive(Debug)]
pub struct Message {
    pub data: Vec<u8>,
    pub control: Vec<(Name, Vec<u8>)>,
}

/// Receives up to `length` bytes into two buffers.
pub fn receive(socket: &impl AsRawFd, length: usize, flags: i32) -> io::Result<Message> {
    let mut data = vec![0; length];
    let mut buffer = [0; 256];
    let (first, second) = data.split_at_mut(length / 2);
    let mut parts = [first, second].map(io::IoSliceMut::new);
    let mut header = header(&mut parts, &mut buffer);
    // SAFETY: the buffers outlive the call.
    let count = checked(unsafe { libc::recvmsg(socket.as_raw_fd(), &mut header, flags) } as i64)?;
    data.truncate(count as usize);

    let mut control = Vec::new();
    let mut rest = &buffer[..header.msg_controllen];
    while let ([length, _, level, kind, ..], _) = rest.as_chunks() {
        let length = u32::from_ne_bytes(*length) as usize;
        control.push(((i32::from_ne_bytes(*level), i32::from_ne_bytes(*kind)), rest[HEADER_BYTES..length].to_vec()));
        rest = &rest[length.next_multiple_of(8)..];
    }
    Ok(Message { data, control })
}

/// Returns whether the next byte of a TCP stream is the urgent one.
pub fn is_at_mark(socket: &impl AsRawFd) -> io::Result<bool> {
    const SIOCATMARK: libc::c_ulong = 0x8905;
    let mut answer = 0_i32;
    // SAFETY: the call writes one `int`.
    checked(unsafe { libc::ioctl(socket.as_raw_fd(), SIOCATMARK, &mut answer) }.into())?;
    Ok(answer != 0)
}
