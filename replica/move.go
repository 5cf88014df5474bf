package replica

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/internal/wait"
)

// A host whose directory was started at another address keeps its number. So it is the same member, and the
// others only need the new address:
//
//   - The host asks at its former address whether its directory is in use there: then this one is a copy.
//   - It stores the address with the count of its moves. The address with the highest count is the valid one.
//   - It greets all hosts that it knows until each one has answered. Both sides exchange the hosts that have
//     moved. So hosts that move at the same time find each other through any third one, or through the list
//     of members that the program passes at each start.

// meeting is a greeting, and the answer to it.
type meeting struct {
	// Hosts has the sender first, and then the hosts that it knows to have moved.
	Hosts []contact `json:"hosts"`
}

// announcePause is the longest pause between two attempts to greet a host.
const announcePause = 5 * time.Second

// adopt gives the host another address than the one with which its directory was last started.
func (h *Host) adopt(id *identity) error {
	former, err := h.greet(context.Background(), id.Addr)
	if err == nil && former == id.Number {
		return errors.Errorf("the host at %s runs with the same data: never copy a data directory", id.Addr)
	}
	id.Addr, id.Moves = h.cfg.Addr, id.Moves+1
	return id.store(h.raftLog, h.data)
}

// greet exchanges addresses with the host at addr, and returns its number.
func (h *Host) greet(ctx context.Context, addr string) (number uint64, err error) {
	var answer meeting
	if err := h.askShort(ctx, addr, meetMethod, h.meeting(), &answer); err != nil {
		return 0, err
	}
	if len(answer.Hosts) == 0 {
		return 0, errors.Errorf("%s has given an empty answer", addr)
	}
	return answer.Hosts[0].Number, h.book.learn(answer.Hosts)
}

func (h *Host) meeting() meeting {
	m := meeting{[]contact{h.self()}}
	for _, c := range h.book.all() {
		if c.Moves > 0 && c.Number != h.number {
			m.Hosts = append(m.Hosts, c)
		}
	}
	return m
}

// answerMeet answers a host that has moved.
func (h *Host) answerMeet(_ context.Context, body []byte) ([]byte, error) {
	var in meeting
	if err := json.Unmarshal(body, &in); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if err := h.book.learn(in.Hosts); err != nil {
		return nil, err
	}
	return json.Marshal(h.meeting())
}

// announce greets all other hosts after a move.
func (h *Host) announce() {
	ctx := h.ctx
	met, greeted := []uint64{h.number}, []string{h.cfg.Addr}
	pauses := wait.Backoff{First: greetPause, Longest: announcePause}
	for {
		missing := false
		for _, addr := range h.addresses() {
			if slices.Contains(greeted, addr) {
				continue
			}
			if number, err := h.greet(ctx, addr); err == nil {
				met, greeted = append(met, number), append(greeted, addr)
			}
		}
		for _, c := range h.book.all() {
			missing = missing || !slices.Contains(met, c.Number)
		}
		if !missing {
			return
		}
		if !pauses.Sleep(ctx) {
			return
		}
	}
}

// addresses returns where other hosts may be.
func (h *Host) addresses() []string {
	h.mu.Lock()
	all := slices.Clone(h.hints)
	h.mu.Unlock()
	for _, c := range h.book.all() {
		all = append(all, c.Addr)
	}
	return memberList(all)
}
