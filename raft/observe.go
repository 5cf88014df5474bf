package raft

import "github.com/pingcap/kvproto/pkg/eraftpb"

// These methods copy nothing. Status returns a copy of a node's whole state.

// Committed returns the last index that a quorum is known to have.
func (l *RaftLog) Committed() uint64 { return l.committed }

// Stabled returns the last index that is durable on this node. A snapshot that the node has accepted counts
// as durable even before it is installed.
func (l *RaftLog) Stabled() uint64 { return l.stabled }

// LeadTransferee returns the node to which this leader is transferring its leadership, or None.
func (r *Raft) LeadTransferee() uint64 { return r.leadTransferee }

// HardState returns the current term, vote and commit index.
func (r *Raft) HardState() eraftpb.HardState { return r.hardState() }
