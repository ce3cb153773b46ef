use quorate::hooks::encode_active_sessions;
use quorate::peer::{ClientRequest, Connected, Delivery, DeliveryBatch, Ensemble, Request};
use quorate::types::{Epoch, Lane, Password, Zxid};
use quorate::zab::LinkId;

use super::*;

const LINK: LinkId = LinkId { incarnation: 1, number: 1 };
const SERVER: ServerId = ServerId::new(1);
const OTHER: ServerId = ServerId::new(2);

/// A stall guard so long that no gap in these tests counts as a stall.
const PATIENT: Duration = Duration::from_secs(60);

/// A server that became leader at the time 1 s. Its client has session 7 with a timeout of 2 s.
struct Leader {
    leases: Leases,
    checker: Checker,
}

impl Leader {
    fn new(stall_guard: Duration) -> Self {
        let leader =
            Self { leases: Leases::new(stall_guard, PATIENT), checker: Checker::new([(SERVER, true)]) };
        leader.output(1_000, &Output::Event(PeerEvent::Serving { epoch: Epoch::new(1) }));
        let connected = Connected {
            client: ClientId::new(3),
            session: SessionId::from_u64(7),
            password: Password::new([0; 16]),
            timeout_millis: 2_000,
            resumed: false,
        };
        leader.output(
            1_500,
            &Output::Deliver(connected.client, DeliveryBatch::One(Delivery::Connected(connected))),
        );
        leader
    }

    fn output(&self, millis: u64, output: &Output) {
        let now = Time::from_millis(millis);
        self.leases.output(now, SERVER, now, output, &self.checker);
    }

    fn turn(&self, millis: u64) {
        self.leases.turn(SERVER, Time::from_millis(millis));
    }

    fn receives_request(&self, millis: u64) {
        let request = ClientRequest { client: ClientId::new(3), tag: 1, request: Request::Ping };
        self.leases.input(SERVER, Time::from_millis(millis), &Input::Request(request));
    }

    /// The session's client has moved to another server, which reports the session to the leader as active.
    fn receives_report(&self, millis: u64) {
        let payload = encode_active_sessions(vec![SessionId::from_u64(9), SessionId::from_u64(7)]).unwrap();
        let message =
            Message::Zab(ZabMessage { link: LINK, sequence: 0, body: Body::ForwardUrgent { payload } });
        self.leases.input(SERVER, Time::from_millis(millis), &Input::Message { from: OTHER, message });
    }

    fn sends(&self, millis: u64, body: Body) {
        let message = Message::Zab(ZabMessage { link: LINK, sequence: 0, body });
        self.output(millis, &Output::Send { to: OTHER, lane: Lane::Urgent, message });
    }

    /// Expires the session at `millis`, and returns whether the check accepts the expiry.
    fn expires(&self, millis: u64) -> bool {
        let session = SessionId::from_u64(7);
        self.output(millis, &Output::Event(PeerEvent::SessionExpired { session }));
        self.checker.failure().is_none()
    }
}

#[test]
fn expiry_soon_after_a_request_is_found() {
    for (expires, sound) in [(5_001, false), (6_999, false), (7_000, true)] {
        let leader = Leader::new(PATIENT);
        leader.receives_request(5_000);
        assert_eq!(leader.expires(expires), sound, "a request immediately restarts the session timeout");
    }
}

#[test]
fn expiry_soon_after_a_report_of_another_server_is_found() {
    for (expires, sound) in [(5_001, false), (6_999, false), (7_000, true)] {
        let leader = Leader::new(PATIENT);
        leader.receives_report(5_000);
        leader.turn(5_000);
        assert_eq!(leader.expires(expires), sound);
    }
}

#[test]
fn rejected_report_of_another_server_does_not_delay_expiry() {
    // The leader rejects the other server, perhaps before it has read the report.
    for body in [Body::Reset, Body::NotLeading] {
        let leader = Leader::new(PATIENT);
        leader.receives_report(5_000);
        leader.sends(5_000, body);
        leader.turn(5_000);
        assert!(leader.expires(5_500));
    }
    // The server receives the report before it leads.
    let leader = Leader::new(PATIENT);
    leader.output(3_000, &Output::Event(PeerEvent::NotServing));
    leader.receives_report(3_500);
    leader.turn(3_500);
    leader.output(3_600, &Output::Event(PeerEvent::Serving { epoch: Epoch::new(2) }));
    leader.output(5_600, &Output::Event(PeerEvent::SessionExpired { session: SessionId::from_u64(7) }));
    assert_eq!(leader.checker.failure(), None);
}

#[test]
fn expiry_soon_after_the_term_began_is_found() {
    assert!(!Leader::new(PATIENT).expires(2_999));
    assert!(Leader::new(PATIENT).expires(3_000));
}

#[test]
fn expiry_caused_by_a_stall_of_the_leader_is_found() {
    let guard = Duration::from_millis(1_000);
    // The leader was called at least every second, so there was no stall.
    for (expires, sound) in [(7_499, false), (7_500, true)] {
        let leader = Leader::new(guard);
        for seconds in 3..6 {
            leader.turn(seconds * 1_000);
        }
        leader.receives_request(5_500);
        leader.turn(6_500);
        assert_eq!(leader.expires(expires), sound);
    }
    // The leader was not called for 1.5 s.
    for (expires, sound) in [(8_999, false), (9_000, true)] {
        let leader = Leader::new(guard);
        for seconds in 3..6 {
            leader.turn(seconds * 1_000);
        }
        leader.receives_request(5_500);
        leader.turn(7_000);
        leader.turn(8_000);
        assert_eq!(leader.expires(expires), sound);
    }
}

#[test]
fn report_of_a_server_that_is_no_member_need_not_count() {
    let leader = Leader::new(PATIENT);
    leader.receives_report(3_000);
    let message = Message::Members { version: Zxid::ZERO, members: Ensemble::default() };
    leader.output(3_000, &Output::Send { to: OTHER, lane: Lane::Urgent, message });
    leader.turn(3_000);
    assert!(leader.expires(3_600));
}

#[test]
fn expiry_soon_after_a_request_of_a_kept_client_is_found() {
    let leader = Leader::new(PATIENT);
    leader.output(2_000, &Output::Event(PeerEvent::NotServing));
    leader.output(2_100, &Output::Event(PeerEvent::Serving { epoch: Epoch::new(2) }));
    leader.receives_request(5_000);
    assert!(!leader.expires(5_500));
}
