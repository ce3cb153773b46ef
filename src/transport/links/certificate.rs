//! The facts about a certificate that webpki does not report. `x509-cert` parses them.

use der::asn1::AnyRef;
use der::oid::db::rfc4519::COMMON_NAME;
use der::{Decode as _, Encode};
use rustls::pki_types::SignatureVerificationAlgorithm;
use x509_cert::Version;
use x509_cert::certificate::{CertificateInner, Raw, TbsCertificateInner};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, NameConstraints, SubjectAltName};

pub(super) type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// A certificate of any version.
pub(super) struct Certificate(CertificateInner<Raw>);

impl Certificate {
    pub(super) fn parse(der: &[u8]) -> Option<Self> {
        let parsed = Self(CertificateInner::from_der(der).ok()?);
        let is_consistent = parsed.fields().signature() == parsed.0.signature_algorithm()
            && (!parsed.is_version_1() || parsed.fields().extensions().is_none());
        is_consistent.then_some(parsed)
    }

    fn fields(&self) -> &TbsCertificateInner<Raw> {
        self.0.tbs_certificate()
    }

    pub(super) fn is_version_1(&self) -> bool {
        self.fields().version() == Version::V1
    }

    /// Returns the first and the last second of the validity, since 1970.
    pub(super) fn validity(&self) -> (u64, u64) {
        let validity = self.fields().validity();
        (validity.not_before.to_unix_duration().as_secs(), validity.not_after.to_unix_duration().as_secs())
    }

    /// Returns the `SubjectPublicKeyInfo` in DER.
    pub(super) fn key_info(&self) -> Option<Vec<u8>> {
        self.fields().subject_public_key_info().to_der().ok()
    }

    /// Returns whether the certificate says that it is not one of an authority.
    pub(super) fn is_end_entity(&self) -> bool {
        matches!(self.fields().get_extension(), Ok(Some((_, BasicConstraints { ca: false, .. }))))
    }

    /// Returns the issuer in DER, unless the certificate is self-issued or marked as an authority.
    pub(super) fn issuer_of_leaf(&self) -> Option<Vec<u8>> {
        let is_authority =
            matches!(self.fields().get_extension(), Ok(Some((_, BasicConstraints { ca: true, .. }))));
        if is_authority || self.names_as_issuer(self) { None } else { self.fields().issuer().to_der().ok() }
    }

    /// Returns whether its owner may issue certificates only for some names.
    pub(super) fn has_name_constraints(&self) -> bool {
        self.fields().filter_extensions::<NameConstraints>().next().is_some()
    }

    /// Returns the alternative names that are host names, with or without a wildcard. Returns `None` if they cannot be read.
    pub(super) fn dns_names(&self) -> Option<Vec<String>> {
        let names =
            self.fields().get_extension::<SubjectAltName>().ok()?.into_iter().flat_map(|(_, names)| names.0);
        let host = |name| if let GeneralName::DnsName(host) = name { Some(host.to_string()) } else { None };
        Some(names.filter_map(host).collect())
    }

    /// Returns the most specific common name of the subject.
    pub(super) fn common_name(&self) -> Option<String> {
        let name = self.fields().subject().iter().filter(|attribute| attribute.oid == COMMON_NAME).last()?;
        str::from_utf8(name.value.value()).ok().map(str::to_owned)
    }

    /// Returns whether this certificate names the subject of `other` as its issuer.
    pub(super) fn names_as_issuer(&self, other: &Self) -> bool {
        self.fields().issuer() == other.fields().subject()
    }

    pub(super) fn is_signed_by(&self, issuer: &Self, algorithms: &[Algorithm]) -> bool {
        let used = content(self.0.signature_algorithm());
        let algorithms =
            algorithms.iter().filter(|known| Some(&*known.signature_alg_id()) == used.as_deref());
        let signed = self.fields().to_der().ok().zip(self.0.signature().as_bytes());
        signed.is_some_and(|(message, signature)| issuer.has_signed(algorithms, &message, signature))
    }

    /// Returns whether the owner of this certificate has signed `message` with one of the `algorithms`.
    pub(super) fn has_signed<'a>(
        &self,
        mut algorithms: impl Iterator<Item = &'a Algorithm>,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        let key = self.fields().subject_public_key_info();
        let Some((kind, bits)) = content(&key.algorithm).zip(key.subject_public_key.as_bytes()) else {
            return false;
        };
        algorithms.any(|algorithm| {
            *algorithm.public_key_alg_id() == *kind
                && algorithm.verify_signature(bits, message, signature).is_ok()
        })
    }
}

/// Returns the DER of a sequence without its tag and length, as rustls names algorithms.
fn content(sequence: &impl Encode) -> Option<Vec<u8>> {
    Some(AnyRef::from_der(&sequence.to_der().ok()?).ok()?.value().to_vec())
}
