//! Pins the JSON that scripts, the console and other releases read.

use crate::internal::*;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::fmt::Debug;

/// Checks that `T` has exactly these keys, with values of these types.
#[track_caller]
fn assert_format<T: Serialize + DeserializeOwned + Default + Debug>(text: &str) {
    let part: T = decode(&serde_json::from_str(text).unwrap());
    assert_eq!(encode(&part).to_string(), text);

    // A value of the wrong type would survive the round trip in `Field::Other`.
    let fields = format!("{part:?}");
    assert_eq!(
        fields.matches("Other(").count(),
        text.matches("null").count(),
        "{fields}"
    );
}

#[test]
fn session_rows_keep_their_format() {
    assert_format::<SessionRow>(concat!(
        r#"{"address":"h:1","connected_ms":3,"ephemerals":5,"identity":null,"received":6,"#,
        r#""sent":7,"server":2,"session":"0x1","timeout_ms":4,"watches":null}"#
    ));
    assert_format::<SessionRow>(concat!(
        r#"{"address":"h:1","connected_ms":3,"ephemeral_paths":["/a"],"ephemerals":5,"#,
        r#""identity":null,"received":6,"sent":7,"server":2,"session":"0x1","#,
        r#""timeout_ms":4,"watched_paths":[],"watches":null}"#
    ));
    assert_format::<OwnerRow>(concat!(
        r#"{"address":"h:1","created_ms":1,"data":null,"identity":null,"path":"/a","#,
        r#""server":2,"session":"0x1","state":"holder"}"#
    ));
}

#[test]
fn traffic_rows_keep_their_format() {
    assert_format::<ClientRow>(concat!(
        r#"{"address":"h","bytes_per_second":20,"estimated":false,"identity":null,"#,
        r#""node":"/a","reads_per_second":1.0,"server_ms_per_second":0.25,"servers":[1,"#,
        r#"2],"session":null,"top_path":"/a/b","writes_per_second":0.5}"#
    ));
    assert_format::<PathRow>(concat!(
        r#"{"bytes_growth":null,"bytes_per_second":20,"data_bytes":2,"estimated":false,"#,
        r#""node":"/a","nodes":1,"nodes_growth":-3,"path":"/a","reads_per_second":1.0,"#,
        r#""server_ms_per_second":0.25,"top_client":null,"writes_per_second":0.5}"#
    ));
    assert_format::<LimitRow>(concat!(
        r#"{"blocked":true,"by":"h","connections":2,"kind":"session","rate":null,"#,
        r#""remaining_ms":1,"target":"0x1"}"#
    ));
}

#[test]
fn member_rows_keep_their_format() {
    assert_format::<EventRow>(
        r#"{"duration_ms":null,"kind":"stop","server":2,"text":"t","time_ms":1}"#,
    );
    assert_format::<StatusRow>(r#"{"problem":"p"}"#);
    assert_format::<StatusRow>(r#"{"mode":"leader","problem":null,"server":1,"zxid":null}"#);
    assert_format::<StatusRow>(concat!(
        r#"{"enforce_quota":false,"history":null,"mode":"leader","problem":null,"#,
        r#""warning":null,"zxid":"0x1"}"#
    ));
}

#[test]
fn change_rows_keep_their_format() {
    assert_format::<ChangeRow>(concat!(
        r#"{"address":null,"identity":null,"new":{"bytes":1,"text":"x","#,
        r#""truncated":false},"old":null,"operation":"create","path":"/a","#,
        r#""session":"0x3","time_ms":1,"undo":null,"zxid":"0x2"}"#
    ));
    assert_format::<NodeValue>(r#"{"base64":"/w==","bytes":9,"truncated":true}"#);
    assert_format::<NodeValue>(r#"{"acl":["world:anyone:r"]}"#);
}

#[test]
fn summaries_keep_their_format() {
    assert_format::<Rejection>(r#"{"error":"e"}"#);
    assert_format::<SessionsSummary>(r#"{"offset":0,"total":1}"#);
    assert_format::<TrafficSummary>(r#"{"window_seconds":10.0}"#);
    assert_format::<TrafficSummary>(r#"{"growth_seconds":null,"window_seconds":10.0}"#);
    assert_format::<ChangesSummary>(r#"{"from_ms":2,"from_zxid":"0x1","undo_siblings":null}"#);
    assert_format::<ExportSummary>(r#"{"export":"x"}"#);
    assert_format::<PendingScan>(
        r#"{"progress":{"bytes":2,"total_bytes":3,"transactions":1},"scan":"1f"}"#,
    );
}

#[test]
fn a_result_is_one_object_with_sorted_keys() {
    let export = ExportSummary::encode_result("x".into());
    assert_eq!(
        Remarks::new(vec!["n".into()], true)
            .attach(export)
            .to_string(),
        r#"{"export":"x","notes":["n"],"partial":true,"rows":[]}"#
    );

    let row = StatusRow::with_server(encode(StatusRow::default()), 1);
    assert_eq!(
        encode_result([row], ()).to_string(),
        r#"{"rows":[{"problem":null,"server":1}]}"#
    );
}

#[test]
fn fields_of_other_releases_are_tolerated() {
    let row = json!({ "session": "0x1", "identity": ["a", "b"], "added": 1 });
    let json = json!({ "rows": [row, 7], "total": "many", "partial": true, "added": 2 });

    let result = QueryResult::<SessionRow, SessionsSummary>::from(json);

    assert_eq!(result.rows[0].session.get().unwrap(), "0x1");
    assert_eq!(encode(&result.rows[0].identity), json!(["a", "b"]));
    assert!(result.rows[0].watches.is_absent());
    assert!(result.rows[1].session.is_absent());
    assert_eq!(result.raw_rows[0], row);
    assert_eq!(result.summary.total.get(), None);
    assert!(result.remarks.partial.is_true());
}
