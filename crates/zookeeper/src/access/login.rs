//! The SASL exchange of one connection. ZooKeeper's protocol names no mechanism, so the first token shows it: that of DIGEST-MD5 is
//! empty.

use quorate::types::{Now, SeededRng, Time, WallTime};

#[cfg(feature = "kerberos")]
use super::kerberos;
use super::{Access, digest_md5};

/// The longest token, in bytes. Tickets of Active Directory reach 48,000.
const MAX_TOKEN_LEN: usize = 64 << 10;

pub(crate) struct Login {
    rng: SeededRng,
    began: Now,
    stage: Stage,
}

enum Stage {
    New,
    Challenged {
        nonce: String,
    },
    #[cfg(feature = "kerberos")]
    Kerberos(kerberos::Exchange),
    Ended,
}

/// The server's answer to a token.
pub(crate) struct Step {
    pub(crate) token: Option<Vec<u8>>,
    /// Who has logged in, if the exchange is complete.
    pub(crate) user: Option<String>,
}

impl Login {
    pub(crate) fn new(seed: [u8; 32], began: Now) -> Self {
        Self { rng: SeededRng::new(seed), began, stage: Stage::New }
    }

    /// Handles the client's next token.
    ///
    /// # Errors
    ///
    /// Returns why the log-in has failed. That text is for the server's log, not for the client.
    pub(crate) fn step(&mut self, access: &Access, now: Time, token: &[u8]) -> Result<Step, String> {
        let elapsed = i64::try_from(now.since(self.began.time).as_millis()).unwrap_or(i64::MAX);
        #[cfg_attr(not(feature = "kerberos"), expect(unused_variables, reason = "only tickets expire"))]
        let wall = WallTime::from_millis(self.began.wall.as_millis().saturating_add(elapsed));
        match std::mem::replace(&mut self.stage, Stage::Ended) {
            _ if token.len() > MAX_TOKEN_LEN => Err(format!("its token has more than {MAX_TOKEN_LEN} bytes")),
            Stage::New if token.is_empty() && !access.passwords.is_empty() => {
                let nonce = format!("{:016x}{:016x}", self.rng.next_u64(), self.rng.next_u64());
                let token = Some(digest_md5::challenge(&nonce));
                self.stage = Stage::Challenged { nonce };
                Ok(Step { token, user: None })
            }
            Stage::New if token.is_empty() => {
                Err("it uses DIGEST-MD5, but this server has no users for that".to_owned())
            }
            Stage::Challenged { nonce } => {
                let (user, proof) = digest_md5::verify(&access.passwords, &nonce, token)?;
                Ok(Step { token: Some(proof), user: Some(user) })
            }
            #[cfg(feature = "kerberos")]
            Stage::New if access.kerberos.is_some() => {
                let service = access.kerberos.as_ref().ok_or("")?;
                let (exchange, token) = service.accept(wall, token)?;
                self.stage = Stage::Kerberos(exchange);
                Ok(Step { token: Some(token), user: None })
            }
            #[cfg(feature = "kerberos")]
            Stage::Kerberos(mut exchange) => {
                let (token, user) = exchange.step(token)?;
                if user.is_none() {
                    self.stage = Stage::Kerberos(exchange);
                }
                Ok(Step { token, user })
            }
            Stage::New => Err("it uses Kerberos, but this server has no keytab".to_owned()),
            Stage::Ended => Err("it sent a token after the SASL exchange had ended".to_owned()),
        }
    }
}
