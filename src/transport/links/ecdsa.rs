//! Verifies the signatures of ECDSA that Java accepts and ring lacks: those with SHA-512, and those on the curve P-521.

use std::sync::OnceLock;

use p256::ecdsa::signature::hazmat::PrehashVerifier as _;
use ring::digest::{self, SHA256, SHA384, SHA512};
use rustls::SignatureScheme;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::alg_id::{
    ECDSA_P256, ECDSA_P384, ECDSA_P521, ECDSA_SHA256, ECDSA_SHA384, ECDSA_SHA512,
};
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm};

use super::certificate::Algorithm;

#[derive(Debug)]
struct Ecdsa {
    curve: AlgorithmIdentifier,
    kind: AlgorithmIdentifier,
    hash: &'static digest::Algorithm,
}

/// The first three have SHA-512. TLS 1.3 uses only the very first for a handshake.
static ADDED: [Algorithm; 5] = [
    &Ecdsa { curve: ECDSA_P521, kind: ECDSA_SHA512, hash: &SHA512 },
    &Ecdsa { curve: ECDSA_P384, kind: ECDSA_SHA512, hash: &SHA512 },
    &Ecdsa { curve: ECDSA_P256, kind: ECDSA_SHA512, hash: &SHA512 },
    &Ecdsa { curve: ECDSA_P521, kind: ECDSA_SHA384, hash: &SHA384 },
    &Ecdsa { curve: ECDSA_P521, kind: ECDSA_SHA256, hash: &SHA256 },
];

/// Returns the algorithms of `ring`, and the added ones.
pub(super) fn algorithms(ring: WebPkiSupportedAlgorithms) -> WebPkiSupportedAlgorithms {
    static ALL: OnceLock<Vec<Algorithm>> = OnceLock::new();
    static SCHEMES: OnceLock<Vec<(SignatureScheme, &[Algorithm])>> = OnceLock::new();
    let scheme = (SignatureScheme::ECDSA_NISTP521_SHA512, ADDED.split_at(3).0);
    WebPkiSupportedAlgorithms {
        all: ALL.get_or_init(|| [ring.all, &ADDED].concat()),
        mapping: SCHEMES.get_or_init(|| [ring.mapping, &[scheme]].concat()),
    }
}

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let hash = digest::digest(self.hash, message);
        macro_rules! verify {
            ($curve:ident) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(key).and_then(|key| {
                    key.verify_prehash(hash.as_ref(), &$curve::ecdsa::Signature::from_der(signature)?)
                })
            };
        }
        let verified = match self.curve {
            curve if curve == ECDSA_P256 => verify!(p256),
            curve if curve == ECDSA_P384 => verify!(p384),
            _ => verify!(p521),
        };
        verified.map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.curve
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.kind
    }
}
