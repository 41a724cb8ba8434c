//! Tests of the bounded actor mailboxes. Most tests name a pitfall of plain actix and show that the
//! mailbox avoids it. [`MessageClass`] defines the classes `Vital`, `Flow`, `Shed` and `Ask`.

use std::fmt;
use std::sync::mpsc as std_mpsc;

use actix::{Arbiter, System};
use palisade_metrics::Registry;
use prometheus::core::Collector as _;
use tokio::sync::mpsc;

use super::*;

/// Test message, with one variant for each message class and two that control the handler.
#[derive(Debug)]
enum ProbeMessage {
    Vital(u32),
    Flow(u32),
    Shed(u32),
    Ask(u32, oneshot::Sender<u32>),
    /// Blocks the handler until the test sends a value.
    Hold(std_mpsc::Receiver<()>),
    Panic,
}

impl fmt::Display for ProbeMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ActorMessage for ProbeMessage {
    const VARIANTS: &'static [(&'static str, MessageClass)] = &[
        ("Vital", MessageClass::Vital),
        ("Flow", MessageClass::Flow),
        ("Shed", MessageClass::Shed),
        ("Ask", MessageClass::Ask),
        ("Hold", MessageClass::Vital),
        ("Panic", MessageClass::Vital),
    ];

    fn name(&self) -> &'static str {
        match self {
            Self::Vital(_) => "Vital",
            Self::Flow(_) => "Flow",
            Self::Shed(_) => "Shed",
            Self::Ask(..) => "Ask",
            Self::Hold(_) => "Hold",
            Self::Panic => "Panic",
        }
    }

    fn class(&self) -> MessageClass {
        match self {
            Self::Vital(_) | Self::Hold(_) | Self::Panic => MessageClass::Vital,
            Self::Flow(_) => MessageClass::Flow,
            Self::Shed(_) => MessageClass::Shed,
            Self::Ask(..) => MessageClass::Ask,
        }
    }
}

/// An actor that records the messages it has handled.
struct Recorder {
    handled: std_mpsc::Sender<u32>,
}

impl Receive for Recorder {
    type Message = ProbeMessage;

    fn receive(&mut self, message: ProbeMessage) {
        match message {
            ProbeMessage::Vital(n) | ProbeMessage::Flow(n) | ProbeMessage::Shed(n) => {
                self.handled.send(n).unwrap()
            }
            ProbeMessage::Ask(n, reply) => {
                self.handled.send(n).unwrap();
                let _gone = reply.send(n + 1);
            }
            ProbeMessage::Hold(release) => {
                let _done = release.recv();
            }
            ProbeMessage::Panic => panic!("a handler's mistake"),
        }
    }
}

struct MailboxFixture {
    outbox: Outbox<ProbeMessage>,
    handled: std_mpsc::Receiver<u32>,
    supervisor: Supervisor,
    metrics: MailboxMetrics,
    arbiter: Arbiter,
    /// The mailbox and the recorder's sender, until the actor is started. Messages queue up
    /// meanwhile.
    mailbox: Option<(Mailbox<Recorder>, std_mpsc::Sender<u32>)>,
}

const CAPACITY: MailboxCapacity = MailboxCapacity { vital_messages: 4, other_messages: 3 };

impl MailboxFixture {
    fn new() -> Self {
        let metrics = MailboxMetrics::new(&Registry::new()).unwrap();
        let supervisor = Supervisor::new();
        let factory = MailboxFactory::new(metrics.clone(), supervisor.clone());
        let (outbox, mailbox) = factory.mailbox::<Recorder>("scribe", CAPACITY);
        let (sender, handled) = std_mpsc::channel();
        let mailbox = Some((mailbox, sender));
        Self { outbox, handled, supervisor, metrics, arbiter: Arbiter::new(), mailbox }
    }

    fn start(&mut self) {
        self.start_with(Vec::new());
    }

    fn start_with(&mut self, inbound: Vec<Box<dyn InboundQueue<Recorder>>>) {
        let (mailbox, handled) = self.mailbox.take().unwrap();
        assert!(mailbox.start(&self.arbiter.handle(), Recorder { handled }, inbound));
    }

    fn shed(&self) -> u64 {
        self.metrics.shed.with_label_values(&["scribe", "Shed"]).get()
    }

    fn depth(&self) -> i64 {
        self.metrics.depth.with_label_values(&["scribe"]).get()
    }

    fn reason(&self) -> Option<HaltReason> {
        self.supervisor.fatal().map(|fatal| fatal.reason)
    }
}

fn run(test: impl AsyncFnOnce(MailboxFixture)) {
    System::new().block_on(async move { test(MailboxFixture::new()).await });
}

/// actix's `do_send` ignores the capacity, so a fast sender could exhaust memory.
#[test]
fn a_full_mailbox_sheds_and_counts() {
    run(async |mut fixture| {
        for n in 0..10 {
            fixture.outbox.tell(ProbeMessage::Shed(n));
        }
        assert_eq!((fixture.shed(), fixture.depth()), (7, 3));
        fixture.start();
        fixture.outbox.flush().await.unwrap();
        assert_eq!(fixture.handled.try_iter().collect::<Vec<_>>(), [0, 1, 2]);
        assert_eq!(fixture.depth(), 0);
        assert_eq!(fixture.reason(), None);
    });
}

/// Drop counters exist from the start, because Prometheus misses the first increase of a new
/// series.
#[test]
fn drops_are_counted_from_zero() {
    run(async |fixture| {
        let families = fixture.metrics.shed.collect();
        let counters = families.iter().flat_map(|family| family.get_metric());
        assert_eq!(counters.count(), 1, "only `Shed` may be dropped");
    });
}

/// actix counts capacity per sender handle, so cloning the handle for each message evades the
/// bound.
#[test]
fn clones_share_one_bound() {
    run(async |fixture| {
        for n in 0..10 {
            fixture.outbox.clone().tell(ProbeMessage::Shed(n));
        }
        assert_eq!(fixture.shed(), 7);
    });
}

/// A full mailbox returns a `Flow` message to its sender, which can send it again later.
#[test]
fn a_full_mailbox_returns_flow_messages() {
    run(async |fixture| {
        for n in 0..3 {
            assert!(fixture.outbox.try_tell(ProbeMessage::Flow(n)).is_ok());
        }
        assert!(matches!(
            fixture.outbox.try_tell(ProbeMessage::Flow(3)),
            Err(ProbeMessage::Flow(3))
        ));
        assert_eq!(fixture.shed(), 0);
    });
}

#[test]
fn tell_or_wait_waits_until_the_mailbox_has_capacity() {
    run(async |mut fixture| {
        for n in 0..3 {
            fixture.outbox.tell_or_wait(ProbeMessage::Flow(n)).await.unwrap();
        }
        let waiting = fixture.outbox.clone();
        let waiter = actix::spawn(async move { waiting.tell_or_wait(ProbeMessage::Flow(3)).await });
        tokio::task::yield_now().await;
        assert!(!waiter.is_finished());
        fixture.start();
        waiter.await.unwrap().unwrap();
        fixture.outbox.flush().await.unwrap();
        assert_eq!(fixture.handled.try_iter().collect::<Vec<_>>(), [0, 1, 2, 3]);
    });
}

/// In actix, a busy mailbox starves the actor's timers. Our timers arrive as `Vital` messages,
/// which have separate permits that a flood of other messages cannot use up.
#[test]
fn a_flood_leaves_capacity_for_vital_messages() {
    run(async |mut fixture| {
        for n in 0..1_000 {
            fixture.outbox.tell(ProbeMessage::Shed(n));
        }
        fixture.outbox.tell(ProbeMessage::Vital(7));
        assert_eq!(fixture.reason(), None);
        fixture.start();
        fixture.outbox.flush().await.unwrap();
        assert_eq!(fixture.handled.try_iter().last(), Some(7));
    });
}

/// If the `Vital` permits run out, the actor is stuck. The node halts rather than lose the message.
#[test]
fn a_full_vital_reserve_is_fatal() {
    run(async |fixture| {
        for n in 0..5 {
            fixture.outbox.tell(ProbeMessage::Vital(n));
        }
        assert_eq!(fixture.reason(), Some(HaltReason::Stuck));
    });
}

/// actix's `do_send` silently drops a message to a closed mailbox.
#[test]
fn a_vital_message_to_a_dead_actor_is_fatal() {
    run(async |mut fixture| {
        drop(fixture.mailbox.take());
        fixture.outbox.tell(ProbeMessage::Shed(1));
        assert_eq!(fixture.reason(), None);
        fixture.outbox.tell(ProbeMessage::Vital(1));
        assert_eq!(fixture.reason(), Some(HaltReason::Stuck));
        assert_eq!(fixture.outbox.flush().await, Err(AskError::Gone));
    });
}

/// actix skips a request if the sender has dropped the future of its reply, which would lose a
/// state change.
#[test]
fn a_dropped_ask_is_still_handled() {
    run(async |mut fixture| {
        let asking = fixture.outbox.clone();
        let mut ask = Box::pin(asking.ask(|reply| ProbeMessage::Ask(5, reply)));
        assert!(poll_once(ask.as_mut()).await.is_none());
        drop(ask);
        fixture.start();
        fixture.outbox.flush().await.unwrap();
        assert_eq!(fixture.handled.try_recv(), Ok(5));
        assert_eq!(fixture.outbox.ask(|reply| ProbeMessage::Ask(6, reply)).await, Ok(7));
    });
}

/// Asynchronous handlers can interleave. Ours are synchronous, so messages of all classes are
/// handled in the order in which they entered the mailbox.
#[test]
fn messages_keep_their_order() {
    run(async |mut fixture| {
        fixture.start();
        let (release, hold) = std_mpsc::channel();
        fixture.outbox.tell(ProbeMessage::Hold(hold));
        fixture.outbox.tell(ProbeMessage::Shed(1));
        fixture.outbox.tell(ProbeMessage::Vital(2));
        assert!(fixture.outbox.try_tell(ProbeMessage::Flow(3)).is_ok());
        release.send(()).unwrap();
        fixture.outbox.flush().await.unwrap();
        assert_eq!(fixture.handled.try_iter().collect::<Vec<_>>(), [1, 2, 3]);
    });
}

/// Goal: the mailbox and an inbound network queue cannot starve each other. Method: both hold three
/// items before the actor starts.
#[test]
fn queues_and_mailbox_take_turns() {
    run(async |mut fixture| {
        let (sender, queue) = mpsc::channel(8);
        for n in 0..3 {
            fixture.outbox.tell(ProbeMessage::Vital(n));
            sender.try_send(n + 10).unwrap();
        }
        let write = |recorder: &mut Recorder, n: u32| recorder.handled.send(n).unwrap();
        fixture.start_with(vec![inbound_queue(queue, write)]);
        let handled: Vec<u32> = fixture.handled.iter().take(6).collect();
        assert_eq!(handled, [0, 10, 1, 11, 2, 12]);
        sender.try_send(13).unwrap();
        assert_eq!(fixture.handled.recv(), Ok(13), "an idle actor is woken");
        fixture.supervisor.close();
        sender.try_send(14).unwrap();
        assert_eq!(fixture.outbox.flush().await, Err(AskError::Gone));
        assert!(fixture.handled.try_recv().is_err(), "nothing after a stop");
    });
}

/// In actix, a panicking actor dies unnoticed, and a restart would keep its damaged state.
#[test]
fn a_panicking_actor_stops_the_node() {
    run(async |mut fixture| {
        fixture.start();
        let mut watch = fixture.supervisor.watch();
        fixture.outbox.tell(ProbeMessage::Panic);
        watch.changed().await.unwrap();
        assert_eq!(fixture.reason(), Some(HaltReason::Stuck));
    });
}

/// After a fatal error, no message is handled, even if it was queued before the error.
#[test]
fn no_message_is_handled_after_a_fatal_error() {
    run(async |mut fixture| {
        fixture.outbox.tell(ProbeMessage::Vital(1));
        fixture.supervisor.raise(Fatal::new(HaltReason::Fork, "seen elsewhere"));
        fixture.start();
        assert_eq!(fixture.outbox.flush().await, Err(AskError::Gone));
        assert_eq!(fixture.outbox.tell_or_wait(ProbeMessage::Flow(2)).await, Err(AskError::Gone));
        assert!(fixture.handled.try_recv().is_err());
    });
}

/// Polls the future once, and returns its output if it is ready.
async fn poll_once<F: Future + Unpin>(mut future: F) -> Option<F::Output> {
    std::future::poll_fn(|context| {
        std::task::Poll::Ready(match std::pin::Pin::new(&mut future).poll(context) {
            std::task::Poll::Ready(output) => Some(output),
            std::task::Poll::Pending => None,
        })
    })
    .await
}
