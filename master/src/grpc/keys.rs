//! `KeyService`: what has become of the keys of jobs.

use tonic::{Request, Response, Status};
use vivat_core::keys;
use vivat_proto::v1;
use vivat_proto::v1::key_service_server::KeyService;

use super::{Services, opened};

#[tonic::async_trait]
impl KeyService for Services {
    async fn find_key(
        &self,
        request: Request<v1::FindKeyRequest>,
    ) -> Result<Response<v1::FindKeyResponse>, Status> {
        let (caller, request) = opened(request)?;
        let leader = self.leader()?;
        let age_ms = self.raft.age_ms(leader.term());
        let record = leader
            .read_decided(|state, _| {
                keys::find_key(state, &caller, &request.key, &request.request, age_ms)
            })
            .await
            .map_err(|error| self.status(error))?;
        Ok(Response::new(v1::FindKeyResponse {
            record: record.map(Into::into),
        }))
    }

    async fn list_key_usage(
        &self,
        request: Request<v1::ListKeyUsageRequest>,
    ) -> Result<Response<v1::ListKeyUsageResponse>, Status> {
        let (caller, _) = opened(request)?;
        let leader = self.leader()?;
        let age_ms = self.raft.age_ms(leader.term());
        let owners = leader
            .read_decided(|state, _| keys::key_usage(state, &caller, age_ms))
            .await
            .map_err(|error| self.status(error))?;
        Ok(Response::new(v1::ListKeyUsageResponse {
            owners: owners.into_iter().map(Into::into).collect(),
        }))
    }
}
