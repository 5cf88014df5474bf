// Package commands (internal) admits each request, and returns its command. Servers and the simulator call
// it, so both serve the same requests.
package commands

import (
	"time"

	"github.com/shoal-kv/shoal/kv/rawkv"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/txn"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// For returns the command that performs a request, which arrived at the time now, and the mode that the
// request's keys have in API version 2. It returns nil for a request that has no command.
func For(r *request.Rules, req request.Request, now time.Time) (request.Command, keyspace.Mode) {
	if c := rawkv.Command(r, req, now); c != nil {
		return c, keyspace.Raw
	}
	return txn.Command(r, req), keyspace.Txn
}

// NewTask returns the task of a request that arrived at the time now. It returns nil for a request that has
// no command.
func NewTask(r *request.Rules, req request.Request, now time.Time) *request.Task {
	return ReuseTask(r, new(request.Task), req, now)
}

// ReuseTask is like NewTask, but reuses the memory of t, the task of a read that has ended. The response of t
// stays valid.
func ReuseTask(r *request.Rules, t *request.Task, req request.Request, now time.Time) *request.Task {
	command, mode := For(r, req, now)
	if command == nil {
		return nil
	}
	t.Reset(r, command, req.GetContext())
	t.Client = request.ClientOf(req.GetContext(), mode)
	if t.Client.Mode != 0 && t.Client.ID == 0 { // the client for Rust names its keyspace only in its keys
		t.Client.ID, _ = keyspace.IDOf(t.Uses.First())
	}
	return t
}
