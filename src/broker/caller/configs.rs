//! Settings of topics and of the broker.

use crate::api::RequestError;
use crate::auth::Operation::{AlterConfigs, DescribeConfigs};
use crate::auth::Resource::{Cluster, Topic};
use crate::broker::configs::{Level, Overrides, Setting};
use crate::fs::Fs;

use super::Caller;

impl<F: Fs> Caller<'_, F> {
    pub(crate) fn topic_settings(&self, topic: &[u8]) -> Result<Vec<Setting>, RequestError> {
        let broker = self.view(DescribeConfigs, Topic(topic))?;
        let (_, topic) = broker.store.find_topic(topic)?;
        Ok(broker
            .store
            .defaults_by_source
            .describe_topic(&topic.overrides))
    }

    /// The settings that a topic gets if it is created with `configs`.
    pub(crate) fn new_topic_settings(
        &self,
        topic: &[u8],
        configs: &[(String, String)],
    ) -> Result<Vec<Setting>, RequestError> {
        let broker = self.view(DescribeConfigs, Topic(topic))?;
        let own = Overrides::of_topic(configs.iter().map(|(name, value)| (&**name, &**value)))?;
        Ok(broker.store.defaults_by_source.describe_topic(&own))
    }

    pub(crate) fn broker_settings(&self) -> Result<Vec<Setting>, RequestError> {
        Ok(self
            .view(DescribeConfigs, Cluster)?
            .store
            .defaults_by_source
            .describe_broker())
    }

    pub(crate) fn alter_defaults(
        &mut self,
        level: Level,
        changes: &[(&str, &str)],
        validate_only: bool,
    ) -> Result<(), RequestError> {
        let now = self.now();
        let defaults = self
            .view(AlterConfigs, Cluster)?
            .store
            .altered_defaults(level, changes)?;
        if !validate_only {
            let broker = self.authorize_change(AlterConfigs, Cluster)?;
            broker.store.look_at_owner(now)?;
            broker.store.set_defaults(defaults, now)?;
        }
        Ok(())
    }
}
