//! Converts queries for lists of jobs.

use vivat_shared::job_query::{JobFilter, JobOrder, JobQuery};
use vivat_shared::view::JobState;

use super::view::job_state;
use crate::error::WireError;
use crate::v1;

impl From<JobOrder> for v1::JobOrder {
    fn from(order: JobOrder) -> Self {
        match order {
            JobOrder::Submitted => Self::Unspecified,
            JobOrder::Name => Self::Name,
            JobOrder::State => Self::State,
            JobOrder::Owner => Self::Owner,
            JobOrder::Program => Self::Program,
            JobOrder::Duration => Self::Duration,
            JobOrder::Maps => Self::Maps,
            JobOrder::Reduces => Self::Reduces,
            JobOrder::Granted => Self::Granted,
        }
    }
}

fn order_from_wire(value: i32) -> Result<JobOrder, WireError> {
    let mut all = JobOrder::ALL.into_iter();
    all.find(|order| i32::from(v1::JobOrder::from(*order)) == value)
        .ok_or(WireError::UnknownValue {
            field: "order",
            value,
        })
}

impl From<JobFilter> for v1::JobFilter {
    fn from(filter: JobFilter) -> Self {
        let word = |state: JobState| v1::JobState::from(state).into();
        Self {
            states: filter.states.into_iter().map(word).collect(),
            owner: filter.owner,
            program: filter.program,
            text: filter.text,
            since_ms: filter.since_ms,
            until_ms: filter.until_ms,
        }
    }
}

impl TryFrom<v1::JobFilter> for JobFilter {
    type Error = WireError;

    fn try_from(filter: v1::JobFilter) -> Result<Self, WireError> {
        let states = filter.states.into_iter().map(job_state);
        Ok(Self {
            states: states.collect::<Result<_, _>>()?,
            owner: filter.owner,
            program: filter.program,
            text: filter.text,
            since_ms: filter.since_ms,
            until_ms: filter.until_ms,
        })
    }
}

impl From<JobQuery> for v1::ListJobsRequest {
    fn from(query: JobQuery) -> Self {
        Self {
            limit: query.limit,
            filter: Some(query.filter.into()),
            order: v1::JobOrder::from(query.order).into(),
            ascending: query.ascending,
            from: query.from,
            only_index: false,
            only_with_failed_inputs: false,
        }
    }
}

impl TryFrom<v1::ListJobsRequest> for JobQuery {
    type Error = WireError;

    fn try_from(request: v1::ListJobsRequest) -> Result<Self, WireError> {
        Ok(Self {
            filter: request.filter.unwrap_or_default().try_into()?,
            order: order_from_wire(request.order)?,
            ascending: request.ascending,
            from: request.from,
            limit: request.limit,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_survives_the_wire_and_an_empty_request_asks_for_all_jobs() {
        for order in JobOrder::ALL {
            let query = JobQuery {
                filter: JobFilter {
                    states: vec![JobState::Failed, JobState::Running],
                    owner: "ann".to_owned(),
                    since_ms: Some(7),
                    ..JobFilter::default()
                },
                order,
                ascending: true,
                from: 100,
                limit: 50,
            };
            let wire = v1::ListJobsRequest::from(query.clone());
            assert_eq!(JobQuery::try_from(wire).unwrap(), query);
        }
        let all = JobQuery::try_from(v1::ListJobsRequest::default());
        assert_eq!(all.unwrap(), JobQuery::default());
    }
}
