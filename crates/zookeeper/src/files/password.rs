use quorate::types::{Password, SessionId};

/// Returns the password that ZooKeeper gives to the client of a session: 16 bytes of Java's `java.util.Random`, seeded with the id of
/// the session and a constant.
///
/// Anyone who knows the session id can compute the password. This affects only imported sessions: quorate gives new sessions
/// random passwords.
pub(super) fn password_of(session: SessionId) -> Password {
    const CONSTANT: u64 = 0xb341_5c00;
    const MULTIPLIER: u64 = 0x5_deec_e66d;
    const MASK: u64 = (1 << 48) - 1;
    let mut state = (session.as_u64() ^ CONSTANT ^ MULTIPLIER) & MASK;
    let mut bytes = [0; 16];
    for four in bytes.as_chunks_mut().0 {
        state = state.wrapping_mul(MULTIPLIER).wrapping_add(0xb) & MASK;
        *four = ((state >> 16) as u32).to_le_bytes();
    }
    Password::new(bytes)
}
