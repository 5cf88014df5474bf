package server

import (
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/rawkv"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// caller is the decoded Context of a request. It is immutable, and all requests with an equal Context share
// it.
type caller struct {
	at storage.Target
	// context is the decoded Context. Requests share it.
	context *kvrpcpb.Context
	// maxDuration limits the duration of the request; 0 means no limit.
	maxDuration time.Duration
	// refusal is the reason why no request of this caller can be served, or nil.
	refusal error
	client  request.Client
	// rules are those of the caller's API version.
	rules rawkv.Rules
	// load is the load of the caller's region in its stream.
	load *regionLoad
}

// newCaller decodes a Context. It returns a gRPC status as its error if the caller belongs to another
// cluster.
func (s *Server) newCaller(c *kvrpcpb.Context) (*caller, error) {
	s.expect(c)
	at, refusal := request.TargetOf(c)
	return &caller{
		at: at, context: c, maxDuration: request.MaxDuration(c), refusal: refusal, rules: rawkv.RulesFor(&s.rules, c),
		client: request.ClientOf(c, keyspace.Raw),
	}, s.host.CheckCluster(c)
}

// failure converts an error for the caller.
func (c *caller) failure(err error) request.Failure {
	return request.NewFailure(err, c.at.RegionID).For(c.client)
}
