//! Random values from all of serde's data model.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec;
use crate::machine::encoding::{decode, decode_whole, encode_request, lost_name};
use crate::machine::{Context, Encoding, Installed, Machine, Machines, Restoring, Rules, TaskResult};
use crate::types::{SeededRng, SessionId, WallTime, Zxid};

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
enum Any {
    #[default]
    UnitVariant,
    Numbers(i8, i16, i32, i64, u8, u16, u32, u64, f32, f64),
    Wide {
        signed: i128,
        unsigned: u128,
    },
    Scalars(bool, char, String, Bytes, IpAddr),
    Units((), Unit, Option<()>, Option<Option<Option<u8>>>),
    Structs(Newtype, Pair),
    Option(Option<Box<Any>>),
    Sequence(Vec<Any>),
    Map(BTreeMap<(u8, String), Any>),
    Tagged(Box<Tagged>),
    Adjacent(Box<Adjacent>),
    Untagged(Box<Untagged>),
    Flattened(Box<Flattened>),
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Unit;

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Newtype(Option<u8>);

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Pair(u8, String);

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Tagged {
    Empty,
    Full { value: Any },
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(tag = "kind", content = "value")]
enum Adjacent {
    Empty,
    Full(Any),
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Small(u8),
    /// Becomes `Small` if it fits.
    Large(u64),
    Text(String),
    Bytes(Bytes),
    Full {
        value: Any,
    },
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Flattened {
    id: u8,
    #[serde(flatten)]
    rest: BTreeMap<String, Any>,
}

/// Draws values, and notes whether one is beyond serde.
struct Draw {
    rng: SeededRng,
    is_impossible: bool,
}

impl Draw {
    fn new(seed: u64) -> Self {
        Self { rng: SeededRng::seed_from_u64(seed), is_impossible: false }
    }

    /// Returns a number of any size.
    fn number(&mut self) -> u64 {
        self.rng.next_u64() >> self.rng.below(64)
    }

    fn text(&mut self) -> String {
        ["", "a", "kind", "ü\0\n", "192.0.2.1"][self.rng.below(5) as usize].to_owned()
    }

    fn some<T>(&mut self, draw: impl FnOnce(&mut Self) -> T) -> Option<T> {
        self.rng.chance(2, 3).then(|| draw(self))
    }

    /// `is_buffered` is whether the value is below `tag`, `untagged` or `flatten`.
    fn any(&mut self, depth: u64, is_buffered: bool) -> Any {
        let below = |draw: &mut Self, buffers: bool| draw.any(depth - 1, is_buffered || buffers);
        let number = self.number();
        let len = self.rng.below(3);
        let signed = (number as i64).wrapping_mul(if len == 0 { -1 } else { 1 });
        match self.rng.below(if depth == 0 { 6 } else { 16 }) {
            0 => Any::UnitVariant,
            1 => Any::Numbers(
                signed as i8,
                signed as i16,
                signed as i32,
                signed,
                number as u8,
                number as u16,
                number as u32,
                number,
                signed as f32 / 3.0,
                signed as f64 / 7.0,
            ),
            2 => {
                self.is_impossible |= is_buffered;
                Any::Wide {
                    signed: i128::from(signed) << (len * 30),
                    unsigned: u128::from(number) << (len * 32),
                }
            }
            3 => Any::Scalars(
                len == 1,
                'ß',
                self.text(),
                self.text().into(),
                (number as u32).to_be_bytes().into(),
            ),
            4 => Any::Units((), Unit, self.some(|_| ()), self.some(|it| it.some(|it| it.some(|_| 1)))),
            5 => Any::Structs(Newtype(self.some(|_| 2)), Pair(3, self.text())),
            6 => Any::Option(self.some(|it| Box::new(below(it, false)))),
            7 | 8 => Any::Sequence((0..=len).map(|_| below(self, false)).collect()),
            9 => Any::Map((0..len).map(|key| ((key as u8, self.text()), below(self, false))).collect()),
            10 | 11 => Any::Tagged(Box::new(
                self.some(|it| Tagged::Full { value: below(it, true) }).unwrap_or(Tagged::Empty),
            )),
            12 => Any::Adjacent(Box::new(
                self.some(|it| Adjacent::Full(below(it, false))).unwrap_or(Adjacent::Empty),
            )),
            13 | 14 => Any::Untagged(Box::new(match self.rng.below(6) {
                0 => Untagged::Small(number as u8),
                1 => {
                    self.is_impossible |= number < 256;
                    Untagged::Large(number)
                }
                2 => Untagged::Text(self.text()),
                3 => Untagged::Bytes(self.text().into()),
                _ => Untagged::Full { value: below(self, true) },
            })),
            _ => {
                let rest = (0..len).map(|key| (key.to_string(), below(self, true))).collect();
                Any::Flattened(Box::new(Flattened { id: 1, rest }))
            }
        }
    }
}

/// Its command is the seed of a value, which becomes its state and its reply.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Holder(Any);

impl Machine for Holder {
    type Command = u64;
    type Reply = Any;
    type Query = u64;
    type Answer = bool;

    fn apply(&mut self, seed: u64, _: &Context) -> Any {
        self.0 = Draw::new(seed).any(4, false);
        self.0.clone()
    }

    fn query(&self, seed: u64) -> bool {
        self.0 == Draw::new(seed).any(4, false)
    }
}

/// Returns the machines as a snapshot restores them, or `None` if they cannot be saved.
fn restored(installed: &mut Installed, program: &Machines) -> Option<Installed> {
    let encoding = Encoding { for_snapshot: true };
    let TaskResult::Cloned(next, _) =
        installed.freeze(Zxid::ZERO, encoding, &mut Default::default()).unwrap().run().result
    else {
        panic!()
    };
    let TaskResult::Encoded(states) = next.run().result else { panic!() };
    let saved = states.section?.ok()?;
    let mut restoring = Restoring::default();
    restoring.contents = saved.contents;
    let mut rest = &saved.section[..];
    while let Some(record) = codec::next_record(&mut rest).unwrap() {
        assert!(restoring.add(record, program).is_ok());
    }
    Some(restoring.finish(program, Zxid::ZERO).unwrap())
}

#[test]
fn each_value_comes_back_equal_or_is_refused_only_if_serde_cannot_read_it() {
    let program = Machines::new().with::<Holder>("m");
    let at = Context::new(Zxid::ZERO, SessionId::NONE, WallTime::default());
    let mut installed = Installed::new(&program);
    installed.install("m", 1, false, at.zxid).unwrap();
    let mut forms = BTreeMap::<_, u32>::new();
    for seed in 0..5_000 {
        let mut draw = Draw::new(seed);
        let value = draw.any(4, false);
        let expected = (!draw.is_impossible).then_some(&value);
        let from_json = serde_json::to_string(&value).and_then(|json| serde_json::from_str::<Any>(&json));
        assert!(
            expected.is_some() || from_json.ok().as_ref() != Some(&value),
            "seed {seed}: JSON returns it"
        );

        let request = encode_request(&value);
        *forms.entry(request.as_deref().ok().map(crate::machine::encoding::is_extended)).or_default() += 1;
        let decoded = request.as_deref().map(|bytes| decode_whole::<Any>(bytes).unwrap());
        assert_eq!(decoded.as_ref().ok(), expected, "seed {seed}: as a command: {decoded:?}");

        let command = encode_request(&seed).unwrap();
        let reply = installed.execute("m", &command, Rules::AnyReply, &at).unwrap().unwrap();
        assert_eq!(decode::<Any>(&reply.bytes).ok().as_ref(), expected, "seed {seed}: as a reply");

        let answer = restored(&mut installed, &program)
            .map(|mut it| it.query("m", &command, at.zxid).unwrap().unwrap());
        assert_eq!(
            answer.map(|it| decode(&it.bytes).unwrap()),
            expected.map(|_| true),
            "seed {seed}: as a state"
        );
    }
    assert!(forms.len() == 3 && forms.values().all(|count| *count > 200), "{forms:?}");
}

#[test]
fn snapshot_may_lose_only_fields_without_data() {
    #[derive(Serialize, Deserialize)]
    struct Known {
        names: HashMap<String, u32>,
    }

    let lost = |more: serde_json::Value| {
        let saved = serde_json::json!({"names": {"a": 1, "b": 0, "c": 3}, "more": more});
        let bytes = rmp_serde::to_vec_named(&saved).unwrap();
        lost_name(&decode::<Known>(&bytes).unwrap(), &bytes, None)
    };
    for empty in ["null", "false", "0", "0.0", r#""""#, "[]", "{}", r#"{"count": 0, "inner": {"list": []}}"#]
    {
        assert_eq!(lost(empty.parse().unwrap()), None, "{empty}");
    }
    for filled in ["true", "1", "-1", "0.5", r#""x""#, "[0]", r#"{"count": 0, "inner": {"list": [1]}}"#] {
        assert!(lost(filled.parse().unwrap()).is_some(), "{filled}");
    }
    assert_eq!(lost(7.into()).as_deref(), Some("more"));
}
