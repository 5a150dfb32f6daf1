//! Finds each topic's result in a response, whatever their order.

use std::collections::HashMap;

/// The results of each name, last first: a request may name a topic twice.
pub(super) struct ByTopic<T>(HashMap<String, Vec<T>>);

impl<T> ByTopic<T> {
    /// Leaves out the results without a name.
    pub(super) fn new(results: Vec<T>, name_of: impl Fn(&T) -> Option<String>) -> Self {
        let mut by_name: HashMap<String, Vec<T>> = HashMap::with_capacity(results.len());
        for result in results.into_iter().rev() {
            if let Some(name) = name_of(&result) {
                by_name.entry(name).or_default().push(result);
            }
        }
        Self(by_name)
    }

    /// Removes the topic's first result.
    pub(super) fn take(&mut self, topic: &str) -> Option<T> {
        self.0.get_mut(topic)?.pop()
    }
}
