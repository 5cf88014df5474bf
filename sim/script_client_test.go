package sim

import (
	"fmt"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/region"
)

// This file has the steps that send requests to a store. One step sends a request, and a later one checks its
// result.

// try is a request that a script has sent.
type try struct {
	over  bool
	err   string
	value string
}

// must performs a request that must succeed.
func (s *script) must(what string, w []string) error {
	name := fmt.Sprintf("line %d", s.line)
	rest, want := w[1:], "ok"
	if what == "get" {
		rest, want = w[2:], w[1]
	}
	if err := s.tryIt(append([]string{name, what, w[0]}, rest...)); err != nil {
		return err
	}
	return s.await([]string{name, want})
}

func (s *script) tryIt(w []string) error {
	a := &try{}
	s.tries[w[0]] = a
	st, err := s.find(w[len(w)-1])
	if err != nil {
		return err
	}
	if !st.p.Up() {
		return errors.New("the store is down")
	}
	request := s.rawRequest
	if s.c.cfg.Txn {
		request = s.txnRequest
	}
	first, _, _ := strings.Cut(w[2], ",")
	ctx := contextOf(st, first)
	ctx.MaxExecutionDurationMs = uint64(s.limit / time.Millisecond)
	if req, err := request(ctx, w[1], w[2:len(w)-2]); req != nil || err != nil {
		if err == nil {
			s.request(st, a, req)
		}
		return err
	}
	switch w[1] {
	case "add":
		return s.change(st, a, []string{"+" + w[2]})
	case "remove":
		return s.change(st, a, []string{"-" + w[2]})
	case "change":
		return s.change(st, a, w[2:len(w)-2])
	case "split":
		return s.split(st, a, w[2:len(w)-2])
	case "merge":
		return s.merge(st, a, w[2])
	}
	return errors.Errorf("cannot try %s", w[1])
}

// rawRequest returns the request of a step for a key and its further words, or nil if the step sends none.
func (s *script) rawRequest(ctx *kvrpcpb.Context, what string, w []string) (request.Request, error) {
	key, ttl := []byte(w[0]), uint64(s.ttl/time.Second)
	switch what {
	case "put":
		return &kvrpcpb.RawPutRequest{Context: ctx, Key: key, Value: []byte(w[1]), Ttl: ttl}, nil
	case "del":
		return &kvrpcpb.RawDeleteRequest{Context: ctx, Key: key}, nil
	case "swap":
		if len(w) != 3 {
			return nil, errors.New("expected try NAME swap KEY OLD NEW on STORE")
		}
		return &kvrpcpb.RawCASRequest{Context: ctx, Key: key, PreviousValue: []byte(w[1]), Value: []byte(w[2]), Ttl: ttl}, nil
	case "get", "read":
		ctx.ReplicaRead = what == "read"
		return &kvrpcpb.RawGetRequest{Context: ctx, Key: key}, nil
	}
	return nil, nil
}

// contextOf returns the context for the region that contains a key, in the store's own view.
func contextOf(st *store, key string) *kvrpcpb.Context {
	var best *machine.RegionView
	stored := st.c.stored([]byte(key))
	st.st.Views(func(_ uint64, v *machine.RegionView) bool { // order-free: regions of a store are disjoint
		if v.Initialized && region.Contains(v.Region, stored) {
			best = v
		}
		return true
	})
	if best == nil {
		return &kvrpcpb.Context{RegionId: st.c.home}
	}
	return &kvrpcpb.Context{
		RegionId: best.Region.Id, RegionEpoch: best.Region.RegionEpoch,
		Peer: &metapb.Peer{Id: best.PeerID, StoreId: st.id},
	}
}

func (s *script) request(st *store, a *try, req any) {
	s.c.call(s.hand, st.p, time.Hour, func(answer func(any)) { st.front.handle(req, answer) }, func(resp any) {
		a.over = true
		switch r := resp.(type) {
		case *kvrpcpb.RawPutResponse:
			a.err = errorText(r.RegionError, r.Error)
		case *kvrpcpb.RawDeleteResponse:
			a.err = errorText(r.RegionError, r.Error)
		case *kvrpcpb.RawGetResponse:
			a.err = errorText(r.RegionError, r.Error)
			if a.value = string(r.Value); r.NotFound {
				a.value = "-"
			}
		case *kvrpcpb.RawCASResponse:
			a.err = errorText(r.RegionError, r.Error)
			if a.err == "" && !r.Succeed {
				a.err = "not swapped"
			}
		default:
			a.took(resp)
		}
	})
}

func errorText(e fmt.Stringer, text string) string {
	if e != nil && fmt.Sprint(e) != "<nil>" && fmt.Sprint(e) != "" {
		return e.String()
	}
	return text
}

func (s *script) await(w []string) error {
	a := s.tries[w[0]]
	if a == nil {
		return errors.Errorf("nothing called %s was tried", w[0])
	}
	if w[1] == "open" {
		if a.over {
			return errors.Errorf("it is over: value %q error %q", a.value, a.err)
		}
		return nil
	}
	if err := s.until(10*time.Second, func() bool { return a.over }); err != nil {
		return err
	}
	switch {
	case w[1] == "refused" && a.err != "", w[1] == "ok" && a.err == "", w[1] == "any":
		return nil
	case w[1] == "refused", w[1] == "ok", a.err != "":
		return errors.Errorf("value %q error %q", a.value, a.err)
	case a.value != w[1]:
		return errors.Errorf("it is %q", a.value)
	}
	return nil
}
