//! Runs `examples/wine`, a classifier for the rows of a table, as the Python package has imported it.

use palisade_model_files::npy::read;
use palisade_requests::{Card, Json, Request, RequestBody, RequestError, Response, Row, Task};

use crate::support::{TestJob, error, manifest_of, run};

const MODEL: &[u8] = include_bytes!("../../../../examples/wine/wine.onnx");
const SAMPLES: &[u8] = include_bytes!("../../../../examples/wine/samples.npy");
const LABELS: &str = include_str!("../../../../examples/wine/labels.txt");

fn samples() -> Vec<Request> {
    let columns = Card::from_bytes(&manifest_of(MODEL).card).unwrap().table.unwrap().columns;
    let matrix = read(SAMPLES).unwrap().elements;
    let value = |bytes: &[u8; 8]| -> Json {
        serde_json::from_str(&f64::from_le_bytes(*bytes).to_string()).unwrap()
    };
    let request = |values: &[[u8; 8]]| {
        let row = columns.iter().map(|column| column.name.clone()).zip(values.iter().map(value));
        RequestBody::Table { row: row.collect() }.into()
    };
    matrix.as_chunks().0.chunks(columns.len()).map(request).collect()
}

fn responses(requests: &[Request]) -> Vec<Response> {
    TestJob::new((manifest_of(MODEL), MODEL.to_vec()), requests).run().responses().unwrap()
}

#[test]
fn the_wine_model_predicts_the_expected_labels() {
    let best = |response| {
        let Response::Table { mut labels, value: None, .. } = response else {
            panic!("{response:?}")
        };
        assert!((labels.iter().map(|one| one.score).sum::<f32>() - 1.0).abs() < 1e-5);
        labels.remove(0).label
    };
    assert!(responses(&samples()).into_iter().map(best).eq(LABELS.lines()));
}

#[test]
fn a_response_is_the_same_alone_and_among_others_of_which_one_fails() {
    let mut requests = samples();
    requests.insert(7, RequestBody::Table { row: Row::default() }.into());
    let together = responses(&requests);
    assert!(matches!(together[7], Response::Error(RequestError::Invalid { .. })));
    for (request, response) in requests.into_iter().zip(together) {
        assert_eq!(responses(&[request])[0].to_bytes(), response.to_bytes());
    }
}

/// A proof would show codes, which the sender could explain as it likes.
#[test]
fn a_model_for_tables_takes_no_tensors() {
    let report = run(MODEL, &[read(SAMPLES).unwrap()]);
    assert_eq!(error(&report), Some(RequestError::WrongTask { model_task: Task::Table }));
}
