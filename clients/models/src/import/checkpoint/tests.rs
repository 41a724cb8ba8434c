use serde_json::{Value, json};

use super::*;
use crate::import::fixture::{Fixture, elements, floats, safetensors_of};

fn file(header: &Value, data: &[u8]) -> Vec<u8> {
    let header = header.to_string();
    [&(header.len() as u64).to_le_bytes(), header.as_bytes(), data].concat()
}

fn header(dtype: &str, shape: &[u64], offsets: [u64; 2]) -> Value {
    json!({"x": {"dtype": dtype, "shape": shape, "data_offsets": offsets}})
}

/// The two elements of the tensor `x`.
fn read(file: &[u8]) -> Result<Vec<f32>> {
    let fixture = Fixture::new(Value::Null, &[]);
    fixture.write(WEIGHTS, file);
    Checkpoint::open(&fixture.source(), "", "")?.take("x", &[2])?.to_vec()
}

#[test]
fn all_three_types_of_floats_are_read() {
    let single = floats(&[2], &[1.0, -2.0]).elements;
    for (dtype, data) in
        [("F32", &single[..]), ("F16", &[0, 0x3c, 0, 0xc0]), ("BF16", &[0x80, 0x3f, 0, 0xc0])]
    {
        let file = file(&header(dtype, &[2], [0, data.len() as u64]), data);
        assert_eq!(read(&file).unwrap(), [1.0, -2.0], "{dtype}");
    }
}

#[test]
fn hostile_safetensors_are_refused() {
    let mut overlapping = header("F32", &[2], [0, 8]);
    overlapping["y"] = overlapping["x"].clone();
    for (file, expected) in [
        (Vec::new(), "no safetensors header"),
        (vec![0xff; 64], "no safetensors header"),
        (b"version https://git-lfs.github.com/spec/v1".to_vec(), "is a Git LFS pointer"),
        (file(&json!({"__metadata__": {"a": " ".repeat(4 << 20)}}), &[]), "too large"),
        (file(&json!([]), &[]), "invalid type"),
        (file(&overlapping, &[0; 8]), "offset"),
        (file(&header("F32", &[2], [8, 0]), &[0; 8]), "offset"),
        (file(&header("F32", &[1 << 40, 1 << 40], [0, 8]), &[0; 8]), "overflow"),
        (file(&header("F32", &[1 << 50], [0, 1 << 52]), &[0; 8]), "its header describes"),
        (file(&header("F32", &[2], [0, 8]), &[0; 9]), "its header describes"),
        (file(&header("I8", &[2], [0, 2]), &[0; 2]), "x has the type I8"),
        (file(&header("F32", &[1, 2], [0, 8]), &[0; 8]), "but has [1, 2]"),
        (file(&header("F16", &[2], [0, 4]), &[0, 0, 0, 0x7c]), "NaN or infinity"),
        (file(&json!({}), &[]), "lack the tensor x"),
    ] {
        let detail = read(&file).unwrap_err().detail;
        assert!(detail.contains(expected), "{expected}: {detail}");
    }
}

#[test]
fn shards_are_joined_and_names_are_normalised() {
    let fixture = Fixture::new(Value::Null, &[]);
    fixture.remove(WEIGHTS);
    for (shard, name) in [("a", "bert.LayerNorm.gamma"), ("b", "head"), ("c", "LayerNorm.weight")] {
        fixture.write(&format!("{shard}.safetensors"), safetensors_of(&[(name.into(), vec![3])]));
    }
    let open = |second: &str| {
        fixture
            .write(INDEX, json!({"weight_map": {"1": "a.safetensors", "2": second}}).to_string());
        Checkpoint::open(&fixture.source(), "", "bert.")
    };
    let mut checkpoint = open("b.safetensors").unwrap();
    let scale = checkpoint.take("LayerNorm.weight", &[3]).unwrap();
    assert_eq!(scale.to_vec().unwrap(), elements("bert.LayerNorm.gamma", 3));
    assert!(checkpoint.finish().unwrap_err().detail.ends_with("such as head"));

    assert!(open("c.safetensors").err().unwrap().detail.contains("occurs twice"));
    for other in ["d.safetensors", "../a.safetensors", "/etc/passwd", "config.json"] {
        assert!(open(other).err().unwrap().detail.contains("not a safetensors file beside it"));
    }
}

#[test]
fn a_matrix_is_transposed_across_pieces_and_bands() {
    let rows = PIECE_ELEMENTS / 5 + 3;
    let columns = 5;
    let fixture = Fixture::new(Value::Null, &[("x".into(), vec![rows, columns])]);
    let matrix = Checkpoint::open(&fixture.source(), "", "").unwrap().take("x", &[rows, columns]);
    let mut found = Vec::new();
    let collect = |band: &[f32]| {
        found.extend_from_slice(band);
        Ok(())
    };
    matrix.unwrap().for_each_band(3, collect).unwrap();
    let stored = elements("x", rows * columns);
    assert!(
        found.iter().eq((0..columns).flat_map(|column| stored[column..].iter().step_by(columns)))
    );
}
