//! Textbook Kafka consumer behaviour: one module per diagram of the chapter "Consumer
//! Architecture", and one test per scenario.

mod consumer_group_concept;
mod consumer_offset_management;
mod consumer_rebalancing;
