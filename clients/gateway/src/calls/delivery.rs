//! [`Delivery`]: records that an answer was sent. From then on, an identical request counts as new
//! and not as a retry.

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
