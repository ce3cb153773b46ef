//! The checks of a history. None of them uses code of quorate.

pub mod activity;
pub mod locks;
pub mod registers;
