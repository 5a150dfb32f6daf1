//! Nodes that call each other on a simulated network.
