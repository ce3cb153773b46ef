use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;
use std::net::IpAddr;

use bytes::Bytes;
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

use super::*;

/// Returns whether the value has needed the extended form.
#[track_caller]
fn comes_back<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: T) -> bool {
    let bytes = encode_request(&value).unwrap();
    assert_eq!(decode_whole::<T>(&bytes).as_ref(), Some(&value));
    assert!(is_extended(&bytes) || Some(&bytes) == plain(&value).as_ref());
    is_extended(&bytes)
}

fn content(value: impl Serialize + DeserializeOwned) -> u64 {
    inspect(&value, |value| value.content()).unwrap()
}

#[derive(Serialize, Deserialize, PartialEq, Debug)]
#[serde(tag = "kind")]
enum Tagged<T> {
    One { value: T },
}

#[derive(Serialize, Deserialize, PartialEq, Debug)]
#[serde(untagged)]
enum Either<A, B> {
    Left(A),
    Right(B),
}

#[derive(Serialize, Deserialize, PartialEq, Debug)]
enum Tree {
    Leaf { size: u8 },
    Not(Box<Tree>),
}

#[test]
fn value_that_the_plain_form_returns_keeps_it() {
    assert!(!comes_back((
        Some(Some(1)),
        None::<()>,
        u128::MAX,
        i128::MIN,
        Bytes::from("a"),
        'é',
        IpAddr::from([1; 4])
    )));
    assert!(!comes_back(BTreeMap::from([(("a".to_owned(), 1), json!({ "b": [null, 1.5] }))])));
    assert!(!comes_back(Tagged::One {
        value: (0..40).map(|it| (it.to_string(), it)).collect::<HashMap<_, _>>()
    }));
}

#[test]
fn other_values_come_back_in_the_extended_form_also_together() {
    let options = || (Some(Value::Null), Some(()), [None, Some(None), Some(Some(None)), Some(Some(Some(1)))]);
    let address = || Tagged::One { value: IpAddr::from([192, 0, 2, 1]) };
    let bytes = || [Either::Left("a".to_owned()), Either::Right(Bytes::from("a"))];
    assert!(comes_back(options()) && comes_back(address()) && comes_back(bytes()));
    let keys = BTreeMap::from([((u128::MAX, i128::MIN, -1_i128), Bytes::from("b"))]);
    assert!(comes_back((Tagged::One { value: options() }, address(), bytes(), keys)));
}

#[test]
fn extended_form_is_unchanged() {
    let value = (Some(Some(())), u128::MAX, Bytes::from("a"), Tree::Leaf { size: 1 });
    let expected = [
        &b"\xc1\xdd\0\0\0\x04\xd4\0\x02\xd8\x01"[..],
        &[0xff; 16],
        b"\xc4\x01a\x81\xa4Leaf\xdf\0\0\0\x01\xa4size\x01",
    ];
    assert_eq!(encode_request(&value).unwrap(), expected.concat());
}

#[test]
fn type_that_reads_null_as_a_present_option_comes_back_as_in_json() {
    #[derive(Serialize, Deserialize, PartialEq, Debug)]
    struct Patch(#[serde(deserialize_with = "present")] Option<Option<u8>>, Tagged<IpAddr>);
    fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<u8>>, D::Error> {
        Option::deserialize(from).map(Some)
    }
    assert!(comes_back(Patch(Some(None), Tagged::One { value: [1; 4].into() })));
}

#[test]
fn value_that_serde_cannot_read_is_refused_with_its_field() {
    #[derive(Serialize, Deserialize)]
    struct Order<T> {
        item: T,
    }
    #[derive(Serialize, Deserialize)]
    struct Item {
        #[serde(skip_serializing_if = "Vec::is_empty")]
        tags: Vec<u8>,
    }
    for (refused, expected) in [
        (
            encode_request(&Order { item: Item { tags: vec![] } }),
            "missing field `tags`, in the field \"item\"",
        ),
        (encode_request(&Tagged::One { value: 1_u128 }), "there is one, in the field \"value\""),
        (
            encode_request(&Order { item: Either::<u8, u32>::Right(1) }),
            "another value, in the field \"item\"",
        ),
        (
            encode_request(&Order { item: std::time::UNIX_EPOCH - std::time::Duration::from_secs(1) }),
            "in the field \"item\"",
        ),
    ] {
        assert!(refused.as_ref().is_err_and(|error| error.contains(expected)), "{refused:?}");
    }
}

#[test]
fn request_is_refused_if_it_is_deep_cut_off_or_has_more_than_its_type() {
    let leaf = plain(&Tree::Leaf { size: 1 }).unwrap();
    let false_length = b"\xdd\xff\xff\xff\xff".to_vec();
    let more = plain(&json!({ "Leaf": { "size": 1, "colour": 2 } })).unwrap();
    for form in [&[][..], &[UNUSED]] {
        let nested = |depth| [b"\x81\xa3Not".repeat(depth), leaf.clone()].concat();
        assert!(decode_whole::<Tree>(&[form, &nested(126)].concat()).is_some());
        let cut = leaf[..leaf.len() - 1].to_vec();
        let longer = [&leaf[..], &[0]].concat();
        for bytes in
            [nested(127), nested(200_000), cut, longer, more.clone(), false_length.clone(), failure("no")]
        {
            assert_eq!(decode_whole::<Tree>(&[form, &bytes].concat()), None);
        }
    }
    let endless = [&[UNUSED][..], &b"\xc7\0\0".repeat(300_000), b"\xc0"].concat();
    assert_eq!(decode_whole::<serde_json::Value>(&endless), None);
    let deep = (0..127).fold(Tree::Leaf { size: 1 }, |tree, _| Tree::Not(Box::new(tree)));
    assert!(encode_request(&deep).unwrap_err().contains("128 levels"));
}

#[test]
fn dropped_part_is_noticed_also_where_serde_hides_it_but_an_alias_or_a_default_is_none() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Command {
        #[serde(alias = "Put")]
        Set {
            #[serde(alias = "name")]
            key: String,
            #[serde(default, skip_serializing_if = "Option::is_none")]
            note: Option<String>,
            #[serde(default, skip_serializing)]
            _retired: Option<String>,
        },
        Clear {},
        #[serde(other)]
        Unknown,
    }
    let set = json!({ "kind": "Set", "key": "a" });
    for (command, is_whole) in [
        (json!({ "kind": "Put", "name": "a", "note": null, "_retired": "b" }), true),
        (json!({ "kind": "Set", "key": "a", "ttl": 5 }), false),
        (json!({ "kind": "Set", "key": "a", "ttl": null }), false),
        (json!({ "kind": "Clear", "key": "a" }), false),
        (json!({ "kind": "Rename" }), false),
    ] {
        let bytes = plain(&[&set, &command]).unwrap();
        assert_eq!(decode_whole::<Vec<Command>>(&bytes).is_some(), is_whole, "{command}");
    }
    let mut batch = vec![set; 5_000];
    batch.push(json!({ "kind": "Clear", "key": "a" }));
    #[derive(Serialize)]
    struct TagFirst<'a> {
        kind: &'a serde_json::Value,
        key: &'a serde_json::Value,
    }
    let batch: Vec<_> = batch.iter().map(|it| TagFirst { kind: &it["kind"], key: &it["key"] }).collect();
    assert!(decode_whole::<Vec<Command>>(&plain(&batch).unwrap()).is_none());
}

#[test]
fn state_of_three_thousand_levels_comes_back_and_a_deeper_one_names_the_limit() {
    let tree = |depth| (0..depth).fold(Tree::Leaf { size: 1 }, |tree, _| Tree::Not(Box::new(tree)));
    let bytes = inspect(&tree(3_000), |tree| tree.encode()).unwrap().unwrap();
    assert_eq!(content(decode::<Tree>(&bytes).unwrap()), content(tree(3_000)));
    on_large_stack(|| assert!(inspect(&tree(MAX_DEPTH), |_| ()).unwrap_err().contains("10000 levels")));
}

#[test]
fn content_ignores_order_and_empty_fields_but_nothing_else() {
    #[derive(Serialize, Deserialize, Default)]
    struct Wider {
        size: u64,
        tags: Vec<u8>,
        note: Option<u8>,
    }
    #[derive(Serialize, Deserialize)]
    struct Narrow {
        size: u8,
    }
    assert_eq!(content(vec![1, 2]), content(vec![2, 1]));
    assert_eq!(content(Narrow { size: 3 }), content(Wider { size: 3, ..Wider::default() }));
    #[derive(Serialize, Deserialize)]
    struct Flat<T> {
        #[serde(flatten)]
        inner: T,
        pair: (u8, u8),
    }
    let wider = Flat { inner: Wider { size: 3, ..Wider::default() }, pair: (0, 0) };
    assert_eq!(content(wider), content(Narrow { size: 3 }));
    let others = [
        content(BTreeMap::from([(1, 0)])),
        content(Wider::default()),
        content(Wider { size: 1, ..Wider::default() }),
        content(Wider { tags: vec![0], ..Wider::default() }),
        content(Wider { tags: vec![0, 0], ..Wider::default() }),
        content(Wider { note: Some(0), ..Wider::default() }),
        content((1, 2)),
        content((2, 1)),
        content(BTreeMap::from([(1, 3)])),
        content(BTreeMap::from([(3, 1)])),
    ];
    assert_eq!(std::collections::BTreeSet::from(others).len(), others.len());
}

#[test]
fn untagged_variant_that_an_earlier_one_accepts_is_refused_also_with_a_zero() {
    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Change {
        Add {
            #[serde(default)]
            add: u32,
        },
        Set {
            set: u32,
        },
    }
    assert!(encode_request(&Change::Set { set: 0 }).unwrap_err().contains("another value"));
}

#[test]
fn type_that_reads_through_a_json_value_gets_its_numeric_keys() {
    #[derive(Serialize, PartialEq, Debug)]
    struct Ports(BTreeMap<u16, bool>);
    impl<'de> Deserialize<'de> for Ports {
        fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            let json = serde_json::Value::deserialize(from)?;
            serde_json::from_value(json).map(Self).map_err(serde::de::Error::custom)
        }
    }
    let ports = Ports(BTreeMap::from([(80, true)]));
    assert_eq!(decode(&encode_request(&ports).unwrap()), Ok(ports));
}

/// Servers of different releases compare it.
#[test]
fn content_is_unchanged() {
    let value = (Tree::Leaf { size: 1 }, vec![Some(-1.5)], BTreeMap::from([("a".to_owned(), u128::MAX)]));
    assert_eq!(content(value), 10_660_156_868_886_155_414);
}

/// Returns a number as serde_json writes it with the feature `arbitrary_precision`.
fn precise(digits: &str) -> impl Serialize {
    #[derive(Serialize)]
    struct Number {
        #[serde(rename = "$serde_json::private::Number")]
        digits: String,
    }
    Number { digits: digits.to_owned() }
}

#[test]
fn number_of_a_build_with_arbitrary_precision_stays_a_number() {
    for digits in
        ["0", "5", "-5", "-0", "1.10", "0.1", "1e+2", "18446744073709551615", "100000000000000000000"]
    {
        let value = ("$", [precise(digits)]);
        let expected = ("$".to_owned(), [digits.parse::<Value>().unwrap()]);
        for bytes in [plain(&value).unwrap(), extend::encode(&value, true).unwrap()] {
            assert_eq!(decode_whole(&bytes).as_ref(), Some(&expected), "{digits}");
            assert!(decode_whole::<(String, [serde_json::Number; 1])>(&bytes).is_some(), "{digits}");
        }
        assert_eq!(survey::hash_fields(&value), survey::hash_fields(&expected), "{digits}");
    }
}

#[test]
fn number_that_needs_arbitrary_precision_is_refused_instead_of_rounded() {
    for digits in ["18446744073709551617", "0.10000000000000000001", "1e+400", "1e-400"] {
        let error = decode::<Value>(&plain(&precise(digits)).unwrap()).unwrap_err();
        assert!(error.contains(digits) && error.contains("arbitrary_precision"), "{error}");
    }
}

#[test]
fn object_that_looks_like_a_number_comes_back_or_is_refused() {
    assert!(!comes_back(BTreeMap::from([(numbers::FIELD.to_owned(), "5".to_owned())])));
    assert!(!comes_back(json!({ numbers::FIELD: "five" })));
    assert!(encode_request(&json!({ numbers::FIELD: "5" })).unwrap_err().contains("another value"));
}

fn fields<T: Serialize + DeserializeOwned>(value: T) -> FieldHashes {
    hash_fields(&value, plain(&value).as_deref()).unwrap()
}

#[test]
fn only_fields_that_both_releases_have_prove_a_difference() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Entry {
        Paid {
            amount: u64,
            note: u64,
        },
        Owed {
            amount: u64,
            #[serde(default, skip_serializing_if = "Option::is_none")]
            note: Option<u64>,
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            reminders: Vec<u64>,
        },
    }
    let state = |key: u8, amount, note, reminders| {
        fields(BTreeMap::from([(
            key,
            vec![Entry::Paid { amount: 1, note: 2 }, Entry::Owed { amount, note, reminders }],
        )]))
    };
    let old = state(1, 5, None, vec![]);
    assert!(!old.differs_in_shared_field(&state(1, 5, Some(3), vec![4])));
    for other in [state(1, 6, Some(3), vec![4]), state(1, 0, None, vec![]), state(2, 5, None, vec![])] {
        assert!(old.differs_in_shared_field(&other));
    }
}

#[test]
fn order_counts_for_a_list_beside_a_set_and_within_a_map() {
    let state = |list: [u8; 2]| {
        fields((imbl::HashSet::<u8>::from_iter(0..2_u8), HashMap::from([(1, list.to_vec()), (2, vec![])])))
    };
    for _ in 0..20 {
        assert!(
            !state([1, 2]).differs_in_order(&state([1, 2])) && state([1, 2]).differs_in_order(&state([2, 1]))
        );
    }
}

/// Servers of different releases compare them.
#[test]
fn field_hashes_are_unchanged() {
    let value = (Tree::Leaf { size: 1 }, vec![Some(-1.5), None], BTreeMap::from([("a".to_owned(), 2)]));
    assert_eq!(
        crate::types::hash::xxh3(&crate::codec::encode(&fields(value)).unwrap()),
        444_883_547_737_122_905
    );
}
