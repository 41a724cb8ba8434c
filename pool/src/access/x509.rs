//! Creates certificates, for the authority of a pool and for that of a node's API.

use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DnType, Error, IsCa, KeyPair, KeyUsagePurpose,
};
use time::OffsetDateTime;

/// Validity of an authority's certificate in days.
const AUTHORITY_DAYS: u64 = 3_650;
const DAY_SECONDS: u64 = 86_400;

/// Creates the self-signed certificate of the authority `name`.
pub fn authority_certificate(name: &str, key: &KeyPair) -> Result<Certificate, Error> {
    let mut params = params_valid_for(AUTHORITY_DAYS, Vec::new())?;
    params.distinguished_name.push(DnType::CommonName, name);
    let intermediates_max = 0;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(intermediates_max));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params.self_signed(key)
}

/// Generates a key, and signs a certificate for it.
pub fn issue(
    params: CertificateParams,
    authority_name: &str,
    authority_key: &KeyPair,
) -> Result<(Certificate, KeyPair), Error> {
    let key = KeyPair::generate()?;
    Ok((certify(params, &key, authority_name, authority_key)?, key))
}

/// Signs a certificate for an existing key.
pub fn certify(
    mut params: CertificateParams,
    key: &KeyPair,
    authority_name: &str,
    authority_key: &KeyPair,
) -> Result<Certificate, Error> {
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    // Clients that trust the authority's original certificate accept this recreated issuer, because
    // an issued certificate refers only to the authority's key and name.
    let issuer = authority_certificate(authority_name, authority_key)?;
    params.signed_by(key, &issuer, authority_key)
}

/// When a certificate in DER expires, in seconds since 1970. It is not verified.
pub fn not_after(der: &[u8]) -> Option<u64> {
    Some(super::credentials::CertificateInfo::parse(der)?.not_after)
}

/// Parameters of a certificate for the DNS names and IP addresses `hosts`. It is valid from yesterday
/// on, for peers whose clocks are behind.
pub fn params_valid_for(days: u64, hosts: Vec<String>) -> Result<CertificateParams, Error> {
    let mut params = CertificateParams::new(hosts)?;
    let today = palisade_clock::unix_seconds() / DAY_SECONDS;
    let start_of = |day: u64| date_time(day * DAY_SECONDS).ok_or(Error::Time);
    params.not_before = start_of(today.saturating_sub(1))?;
    params.not_after = start_of(today + days)?;
    Ok(params)
}

/// Formats a time as `YYYY-MM-DD` in UTC.
pub fn date(unix_seconds: u64) -> String {
    date_time(unix_seconds).map_or(time::Date::MAX, OffsetDateTime::date).to_string()
}

fn date_time(unix_seconds: u64) -> Option<OffsetDateTime> {
    OffsetDateTime::from_unix_timestamp(unix_seconds.try_into().ok()?).ok()
}
