//! [`Delivery`]: notices that an answer has been sent, after which an equal request is a new one.

/// If this is dropped, the answer was not delivered, and a retry gets it.
#[derive(Default)]
pub(crate) struct Delivery(Option<Box<dyn FnOnce() + Send>>);

impl Delivery {
    pub(super) fn new(on_delivery: impl FnOnce() + Send + 'static) -> Self {
        Self(Some(Box::new(on_delivery)))
    }

    /// Call this before the last write of the answer, or the client's next request could overtake it.
    pub(crate) fn confirm(self) {
        if let Some(on_delivery) = self.0 {
            on_delivery();
        }
    }
}
