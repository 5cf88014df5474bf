// Package rafttest (internal) runs a group of raft nodes without clock, disk or network, one step at a time.
//
// A Node is a RawNode with a simulated disk and state machine. A Cluster contains nodes and the messages
// between them. Nothing happens automatically: a test decides when it takes a node's Ready, when a write
// reaches the disk, when entries are applied, which message is delivered, repeated or lost, and when a node
// crashes and loses everything that is not durable. Env provides all of this as the commands of a script, one
// operation per line, whose output can be read and regenerated (testdata/*.txt).
package rafttest
