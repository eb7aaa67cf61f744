//! The name of this machine.

/// The machine's name, or `node` if it has none that can be read.
pub fn host_name() -> String {
    let mut buffer = [0u8; 256];
    // SAFETY: the buffer is ours, and its length is given.
    let got = unsafe { libc::gethostname(buffer.as_mut_ptr().cast(), buffer.len()) };
    let end = buffer.iter().position(|b| *b == 0).unwrap_or(0);
    match std::str::from_utf8(&buffer[..end]) {
        Ok(name) if got == 0 && !name.is_empty() => name.into(),
        _ => "node".into(),
    }
}
