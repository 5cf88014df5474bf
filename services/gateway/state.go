package gateway

import (
	"context"
	stderrors "errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

const (
	// readEvery is the interval at which the gateway reads the cluster's state. readAtMost is the shortest
	// interval when requests ask for a fresh state.
	readEvery, readAtMost = 5 * time.Second, 100 * time.Millisecond
	// trustFor is how long a gateway that reaches no scheduler trusts its grants and tokens.
	trustFor = 5 * time.Minute
)

// state is what the gateway knows of the cluster. It is immutable.
type state struct {
	api.Gateway
	// id is the cluster's ID. other is set once another cluster has answered, until a reading succeeds.
	id     uint64
	other  *client.OtherClusterError
	rules  *access.Rules        // nil if nothing is checked
	tokens map[string]api.Token // by hash
	// tokenRules are always enforced: a token exists to give a program less than a certificate of the cluster.
	tokenRules *access.Rules
	// revoked are the fingerprints of the revoked keys.
	revoked []string
	// read is when the last successful reading began; zero before the first. tried is when the last attempt
	// began, and err is its error.
	read, tried time.Time
	err         error
	// replaced is closed after the next attempt.
	replaced chan struct{}
}

// states reads the state from the schedulers.
type states struct {
	cluster *client.Cluster
	log     *zap.Logger
	current atomic.Pointer[state]
	hurry   chan struct{}
}

func newStates(cluster *client.Cluster, log *zap.Logger) *states {
	s := &states{cluster: cluster, log: log, hurry: make(chan struct{}, 1)}
	s.current.Store(&state{err: errors.New("no scheduler has answered yet"), replaced: make(chan struct{})})
	return s
}

func (s *states) follow(ctx context.Context) {
	for s.read(ctx); wait.Sleep(ctx, readAtMost); s.read(ctx) {
		every := readEvery
		if s.current.Load().err != nil {
			every = time.Second
		}
		select {
		case <-s.hurry:
		case <-time.After(every):
		case <-ctx.Done():
			return
		}
	}
}

func (s *states) read(ctx context.Context) {
	last, began := s.current.Load(), time.Now()
	var told api.Gateway
	err := s.cluster.Follow(ctx, "")
	if err == nil {
		told, err = s.cluster.API().Gateway(ctx)
	}
	next := *last
	if err == nil {
		next = *newState(told, began)
		next.id = s.cluster.ID()
	} else if other, ok := stderrors.AsType[*client.OtherClusterError](err); ok {
		next.other = other
	}
	switch {
	case err != nil && ctx.Err() == nil && (last.err == nil || last.err.Error() != err.Error()):
		s.log.Warn("the cluster's grants and keyspaces cannot be read", zap.Error(err))
	case err == nil && last.err != nil:
		s.log.Info("the cluster's grants and keyspaces are read")
	}
	next.tried, next.err, next.replaced = began, err, make(chan struct{})
	s.current.Store(&next)
	close(last.replaced)
}

func newState(told api.Gateway, read time.Time) *state {
	s := &state{Gateway: told, rules: told.Cluster.AccessRules(), tokens: make(map[string]api.Token), read: read}
	enforced := access.Table{Mode: access.Enforced}
	if table := told.Cluster.Access; table != nil {
		s.revoked, enforced.Grants = table.RevokedKeys, table.Grants
	}
	told.Cluster.Access = &enforced
	s.tokenRules = told.Cluster.AccessRules()
	for _, t := range told.Tokens {
		s.tokens[t.Hash] = t
	}
	return s
}

// fresh returns a state that was read after the call, or the current one if the schedulers are slow.
func (s *states) fresh(ctx context.Context) *state {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	for asked := time.Now(); ; {
		now := s.current.Load()
		if now.tried.After(asked) || ctx.Err() != nil {
			return now
		}
		signal(s.hurry)
		select {
		case <-now.replaced:
		case <-ctx.Done():
		}
	}
}

func signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// usable returns an error if the gateway must not serve. Without TLS there are no grants that could have
// been revoked.
func (s *state) usable(secure bool, now time.Time) error {
	if s.other != nil {
		return errcode.Errorf(errcode.Unavailable, "%v: finish `shoal ctl restore`, or restart this gateway to serve "+
			"the other cluster as it is", s.other)
	}
	if s.read.IsZero() || secure && now.Sub(s.read) > trustFor {
		return errcode.Errorf(errcode.Unavailable, "this gateway cannot read the cluster's state: %v", s.err)
	}
	return nil
}

// oldest returns the oldest timestamp at which the keys of a keyspace, which may be empty, can be read.
func (s *state) oldest(keyspace string) uint64 {
	return max(s.Cluster.TxnSafePoint, s.Since[""], s.Since[keyspace])
}

// kindMayChange reports whether the cluster's kind of data can differ from this state at any moment: another
// client's first write may decide it, or the cluster may finish giving it up.
func (s *state) kindMayChange() bool { return s.Cluster.Data == "" || s.Cluster.Emptying != 0 }

// hasKeyspaces reports whether keys that begin with r or x belong to keyspaces.
func (s *state) hasKeyspaces() bool {
	return s.Cluster.Data == registration.KeyspaceData || s.Cluster.Reserved
}

// space is a set of keys with one client: the keys of API version 1, or one mode of a keyspace.
type space struct {
	cluster  uint64
	keyspace string
	// id distinguishes a keyspace from a deleted one with the same name.
	id  uint32
	raw bool
}

// space returns the space that a path names. mode is empty without a keyspace.
func (s *state) space(name, mode string) (space, error) {
	if s.Cluster.Emptying != 0 { // a write would wait for the end of the change, and then choose the old kind
		return space{}, errcode.Errorf(errcode.Unavailable, "the cluster is giving up its kind of data: try again soon")
	}
	data := s.Cluster.Data
	if mode == "" {
		return space{cluster: s.id, raw: data == registration.RawData || data == "" && s.TTL}, nil
	}
	found := registration.Keyspace{ID: keyspace.Default, Name: keyspace.DefaultName}
	named := func(k registration.Keyspace) bool { return k.Name == name }
	if i := slices.IndexFunc(s.Cluster.Keyspaces, named); i >= 0 {
		found = s.Cluster.Keyspaces[i]
	}
	switch {
	case data != "" && data != registration.KeyspaceData:
		return space{}, outdated{errcode.Errorf(errcode.Unsupported,
			"this cluster holds %s data and has no keyspaces: use the paths directly below /v1", data)}
	case found.Name != name:
		return space{}, outdated{errcode.Errorf(errcode.Invalid,
			"there is no keyspace %.100q: `shoal ctl keyspace list` shows all", name)}
	case found.Disabled:
		return space{}, outdated{errcode.Errorf(errcode.Denied, "keyspace %q is disabled", name)}
	}
	return space{cluster: s.id, keyspace: name, id: found.ID, raw: mode == "raw"}, nil
}

// has reports whether a space still exists: it belongs to this cluster, and its keyspace was not deleted.
func (s *state) has(sp space) bool {
	same := func(k registration.Keyspace) bool { return k.ID == sp.id }
	return sp.cluster == s.id && (sp.id == keyspace.Default || slices.ContainsFunc(s.Cluster.Keyspaces, same))
}

// outdated is an error that a newer state may not cause: the caller may have created a token or a keyspace a
// moment ago. The request has had no effect, and is tried once more with a fresh state.
type outdated struct{ error }

func (o outdated) Unwrap() error { return o.error }
