package replica

import (
	"context"
	"encoding/json"
	"slices"
	"sync"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/kv/engine"
)

// After each start, a host exchanges profiles with the members of its groups. It stores them, so that a
// member which is down does not keep a new leader from accepting commands with extensions.

// profile is what a host tells others about itself.
type profile struct {
	Number uint64 `json:"number"`
	Name   string `json:"name,omitempty"`
	// Extended is set if the host can read commands with extensions.
	Extended bool `json:"extended,omitempty"`
}

// profilePrefix is the prefix of the keys of stored profiles.
const profilePrefix = "\x02prof"

// profiles has the profiles of other hosts.
type profiles struct {
	mu    sync.Mutex // guards changes
	known sync.Map   // number → profile
	// met has the numbers of the hosts that have sent their profile since the start.
	met sync.Map
	// wake informs exchangeProfiles of a member that is not in met.
	wake chan struct{}
}

func (h *Host) ownProfile() profile {
	return profile{Number: h.number, Name: h.cfg.Name, Extended: true}
}

// profileOf returns a host's last known profile, or an empty one.
func (h *Host) profileOf(number uint64) profile {
	if number == h.number {
		return h.ownProfile()
	}
	known, _ := h.profiles.known.Load(number)
	p, _ := known.(profile)
	return p
}

// loadProfiles reads the stored profiles.
func (h *Host) loadProfiles() error {
	snap := h.data.NewSnapshot()
	defer func() { _ = snap.Close() }()
	it, err := snap.NewIterator(engine.Local, engine.IterOptions{
		Lower: bookKey(profilePrefix, 0), Upper: bookKey(profilePrefix, 1<<63),
	})
	if err != nil {
		return err
	}
	for ok := it.SeekGE(nil); ok; ok = it.Next() {
		var p profile
		if err := json.Unmarshal(it.Value(), &p); err != nil {
			_ = it.Close()
			return errors.Annotate(err, "the profile of another host")
		}
		h.profiles.known.Store(p.Number, p)
	}
	return it.Close()
}

// learnProfile stores a profile that another host has sent.
func (h *Host) learnProfile(p profile) error {
	h.profiles.mu.Lock()
	defer h.profiles.mu.Unlock()
	if p != h.profileOf(p.Number) {
		text, err := json.Marshal(p)
		if err != nil {
			return err
		}
		batch := h.data.NewBatch()
		defer func() { _ = batch.Close() }()
		batch.Put(engine.Local, bookKey(profilePrefix, p.Number), text)
		if err := batch.Commit(true); err != nil {
			return err
		}
		h.profiles.known.Store(p.Number, p)
	}
	if p.Extended { // a host of an earlier release is asked until it is upgraded
		h.profiles.met.Store(p.Number, true)
	}
	return nil
}

// answerProfile exchanges profiles with another host.
func (h *Host) answerProfile(_ context.Context, body []byte) ([]byte, error) {
	var in profile
	if err := json.Unmarshal(body, &in); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if err := h.learnProfile(in); err != nil {
		return nil, err
	}
	return json.Marshal(h.ownProfile())
}

// askProfiles exchanges profiles with those of the hosts that answer.
func (h *Host) askProfiles(ctx context.Context, numbers []uint64) {
	var asked sync.WaitGroup
	for _, number := range numbers {
		asked.Go(func() {
			if addr := h.address(number); addr != "" {
				h.askProfile(ctx, number, addr)
			}
		})
	}
	asked.Wait()
}

func (h *Host) askProfile(ctx context.Context, number uint64, addr string) {
	answer := profile{Number: number}
	err := h.askShort(ctx, addr, profileMethod, h.ownProfile(), &answer)
	if err != nil && status.Code(err) != codes.Unimplemented {
		return
	}
	if err := h.learnProfile(answer); err != nil {
		h.store.Fail(err)
	}
}

// askNewcomer exchanges profiles with a host before a change adds it. Otherwise the leader would reject
// commands with extensions from the change until the exchange.
func (h *Host) askNewcomer(ctx context.Context, number uint64, addr string) {
	if h.profileOf(number).Extended || !h.hold() {
		return
	}
	defer h.running.Done()
	h.askProfile(ctx, number, addr)
}

// unmet adds the members that have not sent their profile since the start to numbers.
func (h *Host) unmet(numbers []uint64, r *metapb.Region) []uint64 {
	for _, p := range r.GetPeers() {
		_, met := h.profiles.met.Load(p.StoreId)
		if !met && p.StoreId != h.number && !slices.Contains(numbers, p.StoreId) {
			numbers = append(numbers, p.StoreId)
		}
	}
	return numbers
}

// noteMembers starts an exchange if a member is new to this host.
func (h *Host) noteMembers(r *metapb.Region) {
	if len(h.unmet(nil, r)) > 0 {
		select {
		case h.profiles.wake <- struct{}{}:
		default:
		}
	}
}

// exchangeProfiles asks each member until it has answered.
func (h *Host) exchangeProfiles() {
	for {
		select {
		case <-h.profiles.wake:
		case <-h.ctx.Done():
			return
		}
		pauses := wait.Backoff{First: greetPause, Longest: announcePause}
		for unmet := h.allUnmet(); len(unmet) > 0; unmet = h.allUnmet() {
			h.askProfiles(h.ctx, unmet)
			if !pauses.Sleep(h.ctx) {
				return
			}
		}
	}
}

func (h *Host) allUnmet() (numbers []uint64) {
	for g := range h.Groups() {
		if v := g.seen.Load(); v != nil {
			numbers = h.unmet(numbers, v.Region)
		}
	}
	return numbers
}

// outdated returns the members that are not known to read commands with extensions.
func (h *Host) outdated(r *metapb.Region) (numbers []uint64) {
	for _, p := range r.GetPeers() {
		if !h.profileOf(p.StoreId).Extended {
			numbers = append(numbers, p.StoreId)
		}
	}
	return numbers
}

// askOutdated asks the outdated members again, because they may be new, or upgraded by now.
func (g *Group) askOutdated(ctx context.Context) {
	v := g.view()
	if v == nil {
		return
	}
	numbers := g.h.outdated(v.Region)
	if len(numbers) == 0 {
		return
	}
	if !g.h.hold() {
		return
	}
	defer g.h.running.Done()
	g.h.askProfiles(ctx, numbers)
}

// checkExtended returns ErrUnsupported unless all members can read commands with extensions.
func (h *Host) checkExtended(r *metapb.Region) error {
	var addrs []string
	for _, number := range h.outdated(r) {
		addrs = append(addrs, h.address(number))
	}
	if len(addrs) > 0 {
		return unsupportedError(listed(addrs))
	}
	return nil
}

// unsupportedError is ErrUnsupported with the addresses of the members that cause it.
type unsupportedError string

func (e unsupportedError) Error() string {
	return ErrUnsupported.Error() + ": upgrade or start " + string(e)
}

func (unsupportedError) Is(target error) bool { return target == ErrUnsupported }
