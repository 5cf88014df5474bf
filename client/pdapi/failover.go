package pdapi

import (
	"context"
	"encoding/json"
	stderrors "errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// OtherClusterError means that no scheduler of the client's cluster answers, but one of another cluster does.
type OtherClusterError struct{ Own, Other uint64 }

func (e *OtherClusterError) Error() string {
	return fmt.Sprintf("another cluster (%d) answers at the addresses of cluster %d, and has not finished restoring it",
		e.Other, e.Own)
}

// ErrUndetermined is the cause of the error of a change that may have taken effect.
var ErrUndetermined = errors.NewNoStackError("the change may have taken effect: check that before you repeat it")

// doAt tries the schedulers until one handles the request. An error status is an answer too, except for "not
// here".
func (c *Client) doAt(ctx context.Context, method, path string, body, into any) (best error) {
	var text []byte
	if body != nil {
		var err error
		if text, err = json.Marshal(body); err != nil {
			return errors.WithStack(err)
		}
	}
	c.skipSilent(ctx)
	var tried []string
	refusals := 0
	for _, addr := range c.addresses.All() {
		if _, electing := stderrors.AsType[*Error](best); electing && c.isSilent(ctx, addr) {
			c.addresses.Failed(addr) // probably the former leader
			continue
		}
		err := c.attempt(ctx, method, c.scheme+addr, path, text, into)
		refused, answered := stderrors.AsType[*Error](err)
		if err == nil || answered && refused.Code != http.StatusServiceUnavailable {
			return err
		}
		if ctx.Err() != context.Canceled {
			c.addresses.Failed(addr)
		}
		if stderrors.Is(err, ErrUndetermined) {
			return err
		}
		if best == nil || usefulness(err) > usefulness(best) {
			best = err
		}
		tried = append(tried, c.scheme+addr)
		if ctx.Err() != nil {
			break
		}
		if e, ok := stderrors.AsType[*rpc.HandshakeError](err); ok && e.RefusedByServer() {
			refusals++
		}
	}
	if unreachable, ok := stderrors.AsType[*url.Error](best); ok {
		return &UnreachableError{tried, unreachable.Err, refusals}
	}
	return best
}

// probeTimeout is how long a client waits for a scheduler that may hang, before it prefers the next one.
const probeTimeout = 500 * time.Millisecond

// skipSilent moves the schedulers that do not answer quickly to the end of the addresses, once. Otherwise a
// first address that hangs would delay each new command and program by answerBy. A slow scheduler is still
// tried, after the others.
func (c *Client) skipSilent(ctx context.Context) {
	if c.probed.Swap(true) {
		return
	}
	all := c.addresses.All()
	for _, addr := range all[:len(all)-1] {
		if !c.isSilent(ctx, addr) {
			return
		}
		c.addresses.Failed(addr)
	}
}

// isSilent reports whether a scheduler neither answers nor refuses a ping within probeTimeout.
func (c *Client) isSilent(ctx context.Context, addr string) bool {
	probe, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_ = c.ask(probe, http.MethodGet, c.scheme+addr+api.Prefix+"/ping", nil, nil) // the request reports an error
	return probe.Err() != nil && ctx.Err() == nil
}

// attempt sends a request to one scheduler. Unless its error is ErrUndetermined, a repetition is safe.
func (c *Client) attempt(ctx context.Context, method, scheduler, path string, text []byte, into any) error {
	if method == http.MethodGet {
		return c.ask(ctx, method, scheduler+path, text, into)
	}
	if len(c.addresses.All()) > 1 { // a change that has gone to a scheduler that hangs cannot go to the next one
		limited, cancel := context.WithTimeout(ctx, answerBy)
		defer cancel()
		err := c.ask(limited, http.MethodGet, scheduler+api.Prefix+"/ping", nil, nil)
		if _, silent := stderrors.AsType[*url.Error](err); silent {
			return err
		}
	}
	var connected atomic.Bool
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }}
	err := c.ask(httptrace.WithClientTrace(ctx, trace), method, scheduler+path, text, into)
	if err != nil && connected.Load() && !rejected(err) {
		return errors.Annotatef(ErrUndetermined, "%v", err)
	}
	return err
}

// rejected reports whether an error proves that a request has had no effect. Status 503 does not if the
// leader has failed to save the change, or if a follower has forwarded it and has lost the answer.
func rejected(err error) bool {
	refused, ok := stderrors.AsType[*Error](err)
	if !ok {
		return usefulness(err) > 0
	}
	unsaved := strings.Contains(refused.Message, errtext.NotLeader+": ")
	_, cause, forwarded := strings.Cut(refused.Message, " does not answer: ")
	lost := forwarded && !strings.HasPrefix(cause, "dial ")
	return refused.Code != http.StatusServiceUnavailable || !unsaved && !lost
}

// usefulness orders errors by how much they explain. It is 0 if no answer has arrived.
func usefulness(err error) int {
	switch {
	case stderrors.As(err, new(*Error)):
		return 4
	case stderrors.As(err, new(*OtherClusterError)):
		return 3
	case stderrors.As(err, new(*rpc.HandshakeError)):
		return 2
	case speaksFirst(err):
		return 1
	}
	return 0
}
