package replica

import (
	"context"
	"encoding/json"
	stderrors "errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/replica/internal/machine"
)

// Replicas must compute their checksums at the same place in the log. Entry.Index cannot name that place: an
// idle group never reaches a later one, and a Restore changes the state but not the Index. So Compare asks
// each member to wait for a mark with a random number, and then proposes the mark (machine.Mark). A mark that
// no call waits for costs nothing, such as one that a host applies again after a restart.

// Comparison is the result of Group.Compare.
type Comparison struct {
	// Index is the number of the last command in the states that were compared.
	Index uint64
	// Replicas has all members, in the order of Status.Members.
	Replicas []Checksum
	// Diverged are the addresses of the members whose state differs from that of a majority of the members. It
	// is empty if no state has a majority, because nothing shows then which members are wrong.
	Diverged []string
}

// Checksum is the answer of one member.
type Checksum struct {
	Addr string
	// Sum is the SHA-256 of the member's canonical snapshot. It is nil if Err is set.
	Sum []byte
	// Err is why the member was not compared.
	Err error
}

// Compare compares the states of all members at one place in the log, while commands continue. It can be
// called on any member, and needs a ComparableMachine. It returns nil only if all states are equal. The error
// is ErrDiverged if states differ, which this host also logs. It is ErrNotCompared if a member is down, or
// has not answered when ctx ends. It can be both. With these two errors the Comparison describes each member.
//
// Compare repairs nothing, and a diverged member continues to answer. Remove it with Change, delete its
// directory and the files of a DurableMachine, and add it again. If no state has a majority although all
// members were compared, choose one, and pass its Snapshot to Restore while no client writes.
func (g *Group) Compare(ctx context.Context) (Comparison, error) {
	if _, err := g.Read(ctx, Linearizable, nil); err != nil { // for the present members
		return Comparison{}, err
	}
	v := g.view()
	if v == nil {
		return Comparison{}, ErrRemoved
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	mark, peers := newNumber(), v.Region.GetPeers()
	c, answers := Comparison{Replicas: make([]Checksum, len(peers))}, make([]checksumAnswer, len(peers))
	var ready, answered sync.WaitGroup
	ready.Add(len(peers))
	for i, p := range peers {
		answered.Go(func() {
			r := &c.Replicas[i]
			r.Addr = g.h.address(p.StoreId)
			answers[i], r.Err = g.askChecksum(ctx, r.Addr, checksumRequest{p.StoreId, v.Region.Id, mark}, ready.Done)
		})
	}
	ready.Wait()
	// ErrClientExpired is the answer to a mark that was applied.
	if _, err := g.apply(ctx, &call{Command: machine.Mark(mark)}); !stderrors.Is(err, ErrClientExpired) {
		cancel(stderrors.Unwrap(err))
	}
	answered.Wait()
	for i, a := range answers {
		c.Index, c.Replicas[i].Sum = max(c.Index, a.Index), a.Sum
	}
	err := c.decide()
	if stderrors.Is(err, ErrDiverged) {
		g.h.logger.Error("replicas have diverged; see Group.Compare", zap.Uint64("group", g.number), zap.Error(err))
	}
	return c, err
}

// decide sets Diverged, and returns the error of Compare.
func (c *Comparison) decide() (err error) {
	count, most := make(map[string]int), ""
	for _, r := range c.Replicas {
		if sum := string(r.Sum); r.Err == nil {
			if count[sum]++; count[sum] > count[most] {
				most = sum
			}
		}
	}
	switch {
	case len(count) <= 1:
	case 2*count[most] <= len(c.Replicas):
		err = fmt.Errorf("%w at command %d, and no state has a majority", ErrDiverged, c.Index)
	default:
		for _, r := range c.Replicas {
			if r.Err == nil && string(r.Sum) != most {
				c.Diverged = append(c.Diverged, r.Addr)
			}
		}
		err = fmt.Errorf("%w at command %d: the majority differs from %s", ErrDiverged, c.Index,
			strings.Join(c.Diverged, " and "))
	}
	for _, r := range c.Replicas {
		if r.Err == nil {
			continue
		}
		missing := fmt.Errorf("%w: %s: %w", ErrNotCompared, r.Addr, r.Err)
		if err != nil {
			missing = fmt.Errorf("%w; %w", err, missing) // errors.Join would break the line
		}
		err = missing
	}
	return err
}

type checksumRequest struct {
	// Host is the member's number. Another host may have its address now, and must not count twice.
	Host   uint64 `json:"host"`
	Region uint64 `json:"region"`
	Mark   uint64 `json:"mark"`
}

type checksumAnswer struct {
	Index uint64 `json:"index"`
	Sum   []byte `json:"sum"`
}

// readyTimeout limits how long a member that is frozen or far behind delays the comparison of the others.
const readyTimeout = 5 * time.Second

// askChecksum returns a member's checksum at a mark. It calls ready once: when the member waits for the mark,
// or has failed.
func (g *Group) askChecksum(ctx context.Context, addr string, in checksumRequest, ready func(),
) (out checksumAnswer, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := time.AfterFunc(readyTimeout, func() { cancel(errors.Errorf("it was not ready within %v", readyTimeout)) })
	inTime := sync.OnceFunc(func() { late.Stop(); ready() })
	defer inTime()
	if in.Host == g.h.number {
		out, err = g.checksumAt(ctx, in.Mark, inTime)
	} else {
		out, err = g.h.callChecksum(ctx, addr, in, inTime)
	}
	switch {
	case err == nil:
		return out, nil
	case ctx.Err() != nil:
		err = context.Cause(ctx)
	case status.Code(err) != codes.Unknown:
		err = errors.New(status.Convert(err).Message())
	}
	return checksumAnswer{}, err
}

// callChecksum calls answerChecksum on another host. The header of the answer means that the host waits for
// the mark. So the wait ends with the call, and a caller that crashes leaves nothing behind.
func (h *Host) callChecksum(ctx context.Context, addr string, in checksumRequest, ready func(),
) (out checksumAnswer, err error) {
	var request, reply frame
	if request, err = json.Marshal(in); err != nil {
		return out, err
	}
	conn, err := h.conn(addr)
	if err != nil {
		return out, err
	}
	stream, err := conn.NewStream(ctx, new(grpc.StreamDesc), "/"+serviceName+"/"+checksumMethod)
	if err != nil {
		return out, err
	}
	if err := stream.SendMsg(&request); err != nil {
		return out, err
	}
	_, _ = stream.Header() // RecvMsg returns its error
	ready()
	if err := stream.RecvMsg(&reply); err != nil {
		return out, err
	}
	err = json.Unmarshal(reply, &out)
	return out, err
}

func (h *Host) answerChecksum(ctx context.Context, body []byte) ([]byte, error) {
	var in checksumRequest
	if err := json.Unmarshal(body, &in); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	g := h.groupOf(in.Region)
	if g == nil || in.Host != h.number {
		return nil, status.Error(codes.FailedPrecondition, "the host at this address does not have the replica")
	}
	out, err := g.checksumAt(ctx, in.Mark, func() { _ = grpc.SendHeader(ctx, nil) }) // a failure ends ctx
	if err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	return json.Marshal(out)
}
