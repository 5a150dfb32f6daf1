mod configs;
mod partitions;
mod remote_logs;
mod topics;
