mod access;
mod bad_input;
mod conversations;
mod host;
mod lease;
mod properties;
