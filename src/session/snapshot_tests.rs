use bytes::BytesMut;
use proptest::prelude::*;

use crate::codec;
use crate::session::table::tests::stat;
use crate::session::{RecordedAnswer, Sessions};
use crate::types::{
    ErrorCode, NumberedRequest, Password, Refusal, RequestId, SessionId, WriteResult, ZnodePath, Zxid,
};

use super::SessionRecord;

type Contents = Vec<(SessionId, u32, Password, Option<(RequestId, Vec<(RequestId, String)>)>)>;

/// Returns the observable state of a table.
fn contents(sessions: &Sessions) -> Contents {
    let answers = |answers: &crate::session::answers::Answers| {
        (
            answers.acknowledged(),
            answers.iter().map(|(number, recorded)| (number, format!("{recorded:?}"))).collect(),
        )
    };
    sessions
        .iter()
        .map(|(id, session)| {
            (id, session.timeout_millis(), session.password(), session.answers().map(answers))
        })
        .collect()
}

fn save(sessions: &mut Sessions, step: usize) -> BytesMut {
    sessions.begin_snapshot();
    let mut saved = BytesMut::new();
    let mut max = step;
    while !sessions.write_snapshot(&mut saved, max) {
        max += step;
    }
    saved
}

fn load(mut saved: &[u8]) -> Sessions {
    let mut sessions = Sessions::new();
    while let Some(record) = codec::next_record(&mut saved).unwrap() {
        sessions.add_record(codec::decode(record).unwrap());
    }
    assert!(saved.is_empty());
    sessions
}

fn sample() -> Sessions {
    let mut sessions = Sessions::new();
    for id in 1..=5 {
        sessions.create(SessionId::from_u64(id), id as u32 * 100, Password::new([id as u8; 16]));
    }
    let every_answer = [
        Ok(WriteResult::Created { path: ZnodePath::parse("/ä/b").unwrap(), stat: stat(3) }),
        Ok(WriteResult::Deleted),
        Ok(WriteResult::TreeDeleted { count: 9 }),
        Ok(WriteResult::DataSet(stat(4))),
        Ok(WriteResult::AclSet(stat(5))),
        Ok(WriteResult::Checked),
        Ok(WriteResult::Multi(vec![])),
        Ok(WriteResult::Multi(vec![WriteResult::Checked, WriteResult::DataSet(stat(6))])),
        Err(Refusal::from(ErrorCode::NoAuth)),
        Err(Refusal { code: ErrorCode::BadVersion, operation: Some(7) }),
    ];
    for (number, answer) in every_answer.into_iter().enumerate() {
        let number = number as u64 + 1;
        let request = NumberedRequest { id: RequestId::new(number), acknowledged_below: RequestId::new(1) };
        sessions.record(SessionId::from_u64(2), request, Zxid::from_u64(number << 40), answer);
    }
    sessions
}

#[test]
fn snapshot_restores_the_same_table_for_any_step_size() {
    let mut sessions = sample();
    sessions.begin_close(SessionId::from_u64(4));
    for step in [1, 7, 100, 1 << 20] {
        let restored = load(&save(&mut sessions, step));
        assert_eq!(contents(&restored), contents(&sessions));
        assert_eq!(restored.digest(), sessions.digest());
        assert_eq!(restored.live_count(), 4);
    }
    assert!(load(&save(&mut Sessions::new(), 4)).is_empty());
}

#[test]
fn ended_snapshot_writes_nothing_more() {
    let mut sessions = sample();
    sessions.begin_snapshot();
    let mut saved = BytesMut::new();
    assert!(!sessions.write_snapshot(&mut saved, 5));
    sessions.end_snapshot();
    saved.clear();
    assert!(sessions.write_snapshot(&mut saved, 5) && saved.is_empty());
}

#[test]
fn restored_table_behaves_like_the_original() {
    let mut original = sample();
    let mut restored = load(&save(&mut original, 64));
    let request = NumberedRequest { id: RequestId::new(11), acknowledged_below: RequestId::new(4) };
    for table in [&mut original, &mut restored] {
        table.record(SessionId::from_u64(2), request, Zxid::from_u64(77), Ok(WriteResult::Checked));
        table.close(SessionId::from_u64(3));
    }
    assert_eq!(contents(&original), contents(&restored));
    assert_eq!(original.digest(), restored.digest());
}

/// A change of the table or a step of its snapshot.
#[derive(Clone, Debug)]
enum Step {
    Create(u64, u8),
    Close(u64),
    Record(u64, u64, u64),
    Begin,
    Write(usize),
    End,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (1u64..12, any::<u8>()).prop_map(|(id, byte)| Step::Create(id, byte)),
        2 => (1u64..12).prop_map(Step::Close),
        4 => (1u64..12, 1u64..9, 0u64..9).prop_map(|(id, number, below)| Step::Record(id, number, below)),
        1 => Just(Step::Begin),
        5 => (1usize..90).prop_map(Step::Write),
        1 => Just(Step::End),
    ]
}

proptest! {
    #[test]
    fn snapshot_contains_the_table_as_it_was_when_it_began(
        steps in proptest::collection::vec(step(), 0..150),
    ) {
        let mut sessions = Sessions::new();
        let mut begun: Option<(Contents, u64, BytesMut)> = None;
        // Finally, complete a running snapshot.
        for (at, step) in steps.into_iter().chain([Step::Write(1 << 20)]).enumerate() {
            match step {
                Step::Create(id, byte) => {
                    sessions.create(SessionId::from_u64(id), byte.into(), Password::new([byte; 16]));
                }
                Step::Close(id) => {
                    sessions.close(SessionId::from_u64(id));
                }
                Step::Record(id, number, below) => {
                    let request =
                        NumberedRequest { id: RequestId::new(number), acknowledged_below: RequestId::new(below) };
                    let answer = Ok(WriteResult::TreeDeleted { count: at as u32 });
                    sessions.record(SessionId::from_u64(id), request, Zxid::from_u64(at as u64), answer);
                }
                Step::Begin => {
                    sessions.begin_snapshot();
                    begun = Some((contents(&sessions), sessions.digest(), BytesMut::new()));
                }
                Step::Write(len) => {
                    let Some((expected, digest, mut saved)) = begun.take() else { continue };
                    let max = saved.len() + len;
                    if sessions.write_snapshot(&mut saved, max) {
                        let restored = load(&saved);
                        prop_assert_eq!(contents(&restored), expected);
                        prop_assert_eq!(restored.digest(), digest);
                        prop_assert!(sessions.is_intact());
                    } else {
                        begun = Some((expected, digest, saved));
                    }
                }
                Step::End => {
                    sessions.end_snapshot();
                    begun = None;
                }
            }
        }
        prop_assert!(begun.is_none());
    }

    #[test]
    fn arbitrary_records_are_refused_or_restored_without_a_panic(
        records in proptest::collection::vec(proptest::collection::vec(prop_oneof![0u8..9, any::<u8>()], 0..60), 0..9),
    ) {
        let mut sessions = sample();
        for record in records {
            if let Ok(record) = codec::decode(&record) {
                sessions.add_record(record);
            }
        }
    }
}

#[test]
fn deeply_nested_multis_are_refused_without_stack_overflow() {
    let request = NumberedRequest { id: RequestId::new(1), acknowledged_below: RequestId::new(1) };
    let answer = Ok(WriteResult::Multi(vec![WriteResult::Checked]));
    let recorded = RecordedAnswer { zxid: Zxid::from_u64(1), answer };
    let flat =
        codec::encode(&SessionRecord::Answer { session: SessionId::from_u64(2), request, recorded }).unwrap();
    assert!(codec::decode::<SessionRecord>(&flat).is_ok());
    let (head, [multi, one, checked]) = flat.split_last_chunk::<3>().unwrap();
    for depth in [2, 200_000] {
        let nested = [head, &[*multi, *one].repeat(depth), &[*checked]].concat();
        assert!(codec::decode::<SessionRecord>(&nested).is_err());
    }
}
