//! Compares the operators with naive models and with Kafka Streams, on the test driver.
//!
//! | file | holds |
//! |---|---|
//! | `scenario` | inputs and outputs, and their text form |
//! | `functions` | the user functions that topologies and models share |
//! | `model` | what each operator must produce, computed without the library |
//! | `cases` | a topology for each operator, with its model |
//! | `variants` | the same for the operators' other forms |
//! | `run` | plays a scenario on the test driver |
//! | `properties` | random scenarios against the models |
//! | `kafka` | recorded scenarios against Kafka's results |
//! | `differences` | where those may differ |

mod cases;
mod differences;
mod functions;
mod kafka;
mod model;
mod properties;
mod run;
mod scenario;
mod variants;
