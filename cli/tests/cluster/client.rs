//! A minimal HTTP client for the node's API. It is independent of the `palisade` client, so tests
//! can send invalid transactions and models, which that client would reject.

use protocol::codec::{decode_canonical, encode};
use protocol::digest::{ChainId, Digest, JobId, sha256};
use protocol::engine::ENGINE_ONNX;
use protocol::genesis::Genesis;
use protocol::job::{JobParams, JobSpec, input_proof};
use protocol::keys::SecretKey;
use protocol::manifest::{
    CHUNK_BYTES, FileDigest, InputManifest, InputTensor, MANIFEST_VERSION, ManifestRef,
    ModelManifest,
};
use protocol::result::Dtype;
use protocol::signed::Signed;
use protocol::tx::{SubmitJob, Transfer, Tx, TxBody};
use protocol::units::{Amount, Fuel, Height};
use serde_json::Value;

use crate::cli::{arg, example, number, text};
use crate::cluster::Cluster;
use crate::signing::{Signing, key};

/// An API client that signs with the key of a development account.
pub(crate) struct Client {
    pub key: SecretKey,
    pub chain: ChainId,
    pub genesis: Genesis,
    api: String,
    agent: ureq::Agent,
}

/// The example model `digits` with a valid input: the manifest and the bytes of each.
pub(crate) struct Digits {
    pub model: ModelManifest,
    /// The ONNX file of the model.
    pub file: Vec<u8>,
    pub input: InputManifest,
    /// The data of the input tensors.
    pub bundle: Vec<u8>,
}

impl Digits {
    /// Uploads the model with `palisade model put` and reads back its manifest. The input is a
    /// blank 8×8 image, which is not uploaded yet.
    pub(crate) fn put(net: &Cluster) -> Self {
        let path = example("digits/digits.onnx");
        let root = net.ask("alice", &["model", "put", arg(&path)]);
        let details = net.ask("alice", &["model", "show", text(&root["root"])]);
        let manifest = hex::decode(text(&details["manifest"])).unwrap();
        let model: ModelManifest = decode_canonical(&manifest).unwrap();
        let bundle = vec![0_u8; 256];
        let input = InputManifest {
            version: MANIFEST_VERSION,
            inputs: vec![InputTensor {
                name: model.inputs[0].name.clone(),
                dtype: Dtype::F32,
                dims: vec![1, 1, 8, 8],
                offset: 0,
            }],
            bundle: FileDigest::of(&bundle),
        };
        let file = std::fs::read(path).unwrap();
        Self { model, file, input, bundle }
    }
}

/// An HTTP response. `body` is null if it is not JSON.
#[derive(Debug)]
pub(crate) struct ApiResponse {
    pub status: u16,
    pub body: Value,
}

impl Client {
    /// Creates a client for the development account `account` that uses alice's API.
    pub(crate) fn new(net: &Cluster, account: &str) -> Self {
        let genesis = net.genesis();
        let agent = ureq::Agent::config_builder().http_status_as_error(false).build();
        Self {
            key: key(text(&net.account(account)["private_key"])),
            chain: genesis.chain_id,
            genesis,
            api: net.api("alice"),
            agent: agent.into(),
        }
    }

    pub(crate) fn post(&self, path: &str, body: &[u8]) -> ApiResponse {
        self.send_signed("POST", path, body)
    }

    /// Sends a request that is signed with the account's key.
    fn send_signed(&self, method: &'static str, path: &str, body: &[u8]) -> ApiResponse {
        let host = self.api.trim_start_matches("http://");
        let signed = Signing::new(method, host, path).headers(&self.key, &self.chain, body);
        let url = format!("{}{path}", self.api);
        let mut request = match method {
            "PUT" => self.agent.put(url),
            _ => self.agent.post(url),
        };
        request = request.header("content-type", "application/octet-stream");
        for (name, value) in signed {
            request = request.header(name, value);
        }
        read_response(request.send(body).unwrap())
    }

    pub(crate) fn get(&self, path: &str) -> ApiResponse {
        read_response(self.agent.get(format!("{}{path}", self.api)).call().unwrap())
    }

    pub(crate) fn height(&self) -> u64 {
        number(&self.get("/v1/status").body["height"])
    }

    pub(crate) fn nonce(&self) -> u64 {
        let address = self.key.public().address();
        number(&self.get(&format!("/v1/accounts/{address}")).body["next_nonce"])
    }

    /// A valid transfer of 1 upal from the account to itself. Tests derive invalid transfers from
    /// it.
    pub(crate) fn transfer(&self) -> Tx {
        let to = self.key.public().address();
        self.tx(TxBody::Transfer(Transfer { to, amount: Amount(1) }))
    }

    /// An unsigned transaction with the account's next nonce, valid for 100 blocks.
    pub(crate) fn tx(&self, body: TxBody) -> Tx {
        let valid_until = Height(self.height() + 100);
        Tx::of_account(self.key.public(), self.nonce(), valid_until, body)
    }

    /// Signs a transaction for this chain and encodes it.
    pub(crate) fn sign(&self, tx: Tx) -> Vec<u8> {
        Signed::sign(tx, &self.key, &self.chain).to_bytes()
    }

    /// Submits an encoded transaction.
    pub(crate) fn send(&self, bytes: &[u8]) -> ApiResponse {
        // The transaction has its own signature, so the request needs none.
        let request = self.agent.post(format!("{}/v1/tx", self.api));
        let request = request.header("content-type", "application/octet-stream");
        read_response(request.send(bytes).unwrap())
    }

    /// Uploads one chunk of a file.
    pub(crate) fn upload(&self, chunk: &[u8]) -> ApiResponse {
        self.send_signed("PUT", &format!("/v1/blobs/{}", sha256(chunk)), chunk)
    }

    /// Uploads a model or an input, depending on `kind`: posts the manifest, uploads the chunks and
    /// posts the manifest again. Returns the last response to the manifest.
    pub(crate) fn put(&self, kind: &str, manifest: &[u8], file: &[u8]) -> ApiResponse {
        let path = format!("/v1/blobs/manifests?kind={kind}");
        let first = self.post(&path, manifest);
        if first.status != 200 {
            return first;
        }
        for chunk in file.chunks(CHUNK_BYTES) {
            let put = self.upload(chunk);
            assert_eq!(put.status, 201, "{put:?}");
        }
        self.post(&path, manifest)
    }

    /// Uploads the files of `digits` and submits a job for them.
    pub(crate) fn submit_digits(&self, digits: &Digits) -> JobId {
        let sent = self.upload_and_submit(
            (&digits.model, &digits.file),
            (&digits.input, &digits.bundle),
            Fuel(100_000_000),
        );
        sent.unwrap_or_else(|response| panic!("{response:?}"))
    }

    /// Uploads a model and an input and submits a job for them. Unlike the `palisade` client, it
    /// does not run the model locally first.
    pub(crate) fn upload_and_submit(
        &self,
        (model, file): (&ModelManifest, &[u8]),
        (input, bundle): (&InputManifest, &[u8]),
        fuel_limit: Fuel,
    ) -> Result<JobId, ApiResponse> {
        for (kind, manifest, bytes) in
            [("model", encode(model), file), ("input", encode(input), bundle)]
        {
            let put = self.put(kind, &manifest, bytes);
            if put.status != 200 {
                return Err(put);
            }
        }
        let proof = input_proof(&self.key.public().address(), bundle);
        self.submit_job((model.reference(), input.reference()), proof, fuel_limit)
    }

    /// Submits another job for `digits`, whose files must have been uploaded.
    pub(crate) fn resubmit_digits(&self, digits: &Digits) -> JobId {
        let proof = input_proof(&self.key.public().address(), &digits.bundle);
        let files = (digits.model.reference(), digits.input.reference());
        let sent = self.submit_job(files, proof, Fuel(100_000_000));
        sent.unwrap_or_else(|response| panic!("{response:?}"))
    }

    /// Submits a job without uploading its files. `proof` shows that the client has the input; see
    /// [`input_proof`].
    pub(crate) fn submit_job(
        &self,
        (model, input): (ManifestRef, ManifestRef),
        proof: Digest,
        fuel_limit: Fuel,
    ) -> Result<JobId, ApiResponse> {
        let k = self.genesis.params.k;
        let spec = JobSpec {
            model,
            engine: ENGINE_ONNX,
            input,
            input_proof: proof,
            params: JobParams::of(&self.genesis.params),
            fuel_limit,
            k,
            max_price: self.genesis.params.price_min(k, fuel_limit),
            expiry: Height(self.height() + 100),
        };
        let tx = self.tx(TxBody::SubmitJob(SubmitJob { spec: spec.clone(), sponsor: None }));
        let job = spec.job_id(&self.chain, &self.key.public().address(), tx.nonce);
        let sent = self.send(&self.sign(tx));
        if sent.status == 202 { Ok(job) } else { Err(sent) }
    }
}

fn read_response(mut response: ureq::http::Response<ureq::Body>) -> ApiResponse {
    let status = response.status().as_u16();
    let text = response.body_mut().read_to_string().unwrap();
    ApiResponse { status, body: serde_json::from_str(&text).unwrap_or_default() }
}
