//! Converts the record of how members follow to and from its wire format.

use vivat_proto::raft::v1 as proto;
use vivat_shared::ids::NodeId;

use super::{Follows, Straggler, StragglerReason};

/// Converts acknowledged entries to their wire format.
pub fn acknowledged_to_proto(follows: &Follows) -> Vec<proto::Acknowledged> {
    let acknowledged = follows.acknowledged.iter();
    let acknowledged = acknowledged.map(|(node_id, index)| proto::Acknowledged {
        node_id: node_id.0,
        index: *index,
    });
    acknowledged.collect()
}

/// Converts stragglers to their wire format.
pub fn stragglers_to_proto(follows: &Follows) -> Vec<proto::Straggler> {
    let stragglers = follows.stragglers.iter().map(|straggler| {
        let reason = match straggler.reason {
            StragglerReason::Unreachable => proto::StragglerReason::Unreachable,
            StragglerReason::Behind => proto::StragglerReason::Behind,
            StragglerReason::DiskOld => proto::StragglerReason::DiskOld,
        };
        proto::Straggler {
            node_id: straggler.node_id.0,
            for_ms: straggler.for_ms,
            reason: reason.into(),
        }
    });
    stragglers.collect()
}

/// Converts acknowledged entries and stragglers from their wire format.
pub fn follows_from_proto(
    acknowledged: Vec<proto::Acknowledged>,
    stragglers: Vec<proto::Straggler>,
) -> Follows {
    let reason = |straggler: &proto::Straggler| match straggler.reason() {
        proto::StragglerReason::Unreachable => StragglerReason::Unreachable,
        proto::StragglerReason::DiskOld => StragglerReason::DiskOld,
        // A newer master may know other reasons.
        proto::StragglerReason::Behind | proto::StragglerReason::Unspecified => {
            StragglerReason::Behind
        }
    };
    let stragglers = stragglers.iter().map(|straggler| Straggler {
        node_id: NodeId(straggler.node_id),
        for_ms: straggler.for_ms,
        reason: reason(straggler),
    });
    let acknowledged = acknowledged.iter().map(|it| (NodeId(it.node_id), it.index));
    Follows {
        stragglers: stragglers.collect(),
        acknowledged: acknowledged.collect(),
    }
}
