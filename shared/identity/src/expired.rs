//! Decides when an expired certificate still entitles its holder to a new one.
//!
//! A member that joined needs no such rule, because the cluster knows its key. But the first admin
//! gets its identity from `vivat cluster init`, and nobody else could let it in again. Other issued
//! identities end when they expire: whoever chose their life relies on that.

use std::ops::RangeInclusive;
use std::time::{Duration, SystemTime};

use rustls::pki_types::CertificateDer;
use vivat_shared::caller::Holder;
use vivat_shared::identity::{Access, Role};

use crate::authority::Authority;
use crate::certificate;
use crate::trust::AuthorityTrust;

/// The gRPC header in which a request for renewal carries the expired certificate, as DER. Masters
/// before release 0.6.0 ignore it.
pub const EXPIRED_CERTIFICATE_HEADER: &str = "vivat-expired-certificate-bin";

/// The life that `vivat cluster init` gives by default. A shorter one was chosen on purpose.
const LIFE_MIN: Duration = Duration::from_secs(90 * 24 * 3_600);
/// How long after its expiry a certificate counts. A forgotten file must not stay usable for ever.
const GRACE: Duration = Duration::from_secs(90 * 24 * 3_600);

/// Returns the identity and the key in a certificate, if it may be renewed although it has expired.
/// That holds for a long-lived certificate of an admin that this authority has issued.
///
/// `expiries` ends now, and begins when the cluster got this rule. What expired before then was
/// worthless, so nobody had a reason to revoke it.
///
/// A certificate is no secret. The caller must check that the applicant has the key, and that
/// neither the key nor the admin was revoked.
#[must_use]
pub fn renewable_admin(
    authority: &Authority,
    expired: &CertificateDer<'_>,
    expiries: RangeInclusive<SystemTime>,
) -> Option<Holder> {
    let (earliest, now) = expiries.into_inner();
    let facts = certificate::read(expired).ok()?;
    let is_admin = facts.identity.role == Role::Client(Access::Admin);
    let expired_for = now.duration_since(facts.validity.until).unwrap_or_default();
    if !is_admin || facts.validity.life() < LIFE_MIN || expired_for > GRACE {
        return None;
    }
    if facts.validity.until < earliest {
        return None;
    }

    let trust = AuthorityTrust::new(authority.certificate()).ok()?;
    let was_valid = trust.accepts_caller(expired, facts.validity.until.min(now));
    was_valid.then_some(Holder {
        identity: facts.identity,
        key: facts.key,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificate::Validity;

    const DAY: Duration = Duration::from_secs(24 * 3_600);

    #[test]
    fn only_a_long_lived_admin_of_this_authority_is_renewed_and_not_for_ever() {
        let (own, other) = (Authority::create().unwrap(), Authority::create().unwrap());
        for (issuer, identity, life_days, days_later, is_renewed) in [
            (&own, "client/admin/eve", 90, 95, true),
            (&own, "client/admin/eve", 365, 450, true),
            (&own, "client/admin/eve", 90, 181, false),
            (&own, "client/admin/eve", 1, 2, false),
            (&own, "client/submit/bob", 90, 95, false),
            (&own, "worker/attic", 90, 95, false),
            (&other, "client/admin/eve", 90, 95, false),
        ] {
            let validity = Validity::lasting(DAY * life_days);
            let issued = issuer.credential(&identity.parse().unwrap(), validity);
            let issued = issued.unwrap();
            let now = SystemTime::now() + DAY * days_later;
            let holder = renewable_admin(&own, issued.certificate(), SystemTime::UNIX_EPOCH..=now);
            assert!(renewable_admin(&own, issued.certificate(), now + DAY * 400..=now).is_none());
            assert_eq!(
                holder.map(|holder| holder.key),
                is_renewed.then(|| issued.key_digest()),
                "{identity} for {life_days} days, after {days_later}"
            );
        }
        let damaged = CertificateDer::from(vec![1, 2, 3]);
        assert!(
            renewable_admin(&own, &damaged, SystemTime::UNIX_EPOCH..=SystemTime::now()).is_none()
        );
    }
}
