package replica

import (
	"context"
	"encoding/binary"
	"sync"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
	raftmachine "github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/replica/internal/machine"
)

// contact is a host and its address.
type contact struct {
	Number uint64 `json:"number"`
	Addr   string `json:"addr"`
	// Moves is how often the address has changed.
	Moves uint64 `json:"moves,omitempty"`
}

// hasHost reports whether a host is among the members, whatever its address.
func hasHost(members []contact, number uint64) bool {
	for _, m := range members {
		if m.Number == number {
			return true
		}
	}
	return false
}

// book has the addresses of other hosts, by their numbers. The data of a group contain the addresses that its
// members had first. The book has those that are needed before a replica has its data or after its removal,
// and the new ones of hosts that have moved.
type book struct {
	data  engine.Engine
	mu    sync.Mutex // guards changes
	known sync.Map   // number → contact
}

// The prefixes of the book's keys: an address, and how often it has changed if it has. The raftstore's own
// keys begin with 1.
const (
	addressPrefix = "\x02addr"
	movesPrefix   = "\x02move"
)

func bookKey(prefix string, number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(prefix), number)
}

func (b *book) load(data engine.Engine) (err error) {
	b.data = data
	snap := data.NewSnapshot()
	defer func() { _ = snap.Close() }()
	lower := []byte(addressPrefix)
	it, err := snap.NewIterator(engine.Local, engine.IterOptions{Lower: lower, Upper: append([]byte("\x02adds"), 0)})
	if err != nil {
		return err
	}
	defer func() {
		if closed := it.Close(); err == nil {
			err = closed
		}
	}()
	for ok := it.SeekGE(nil); ok; ok = it.Next() {
		rest := it.Key()[len(addressPrefix):]
		if len(rest) != 8 {
			continue
		}
		c := contact{Number: binary.BigEndian.Uint64(rest), Addr: string(it.Value())}
		moves, err := snap.Get(engine.Local, bookKey(movesPrefix, c.Number))
		if err != nil {
			return err
		}
		if len(moves) == 8 {
			c.Moves = binary.BigEndian.Uint64(moves)
		}
		b.known.Store(c.Number, c)
	}
	return nil
}

// learn adds hosts, and the new addresses of those that have moved. They are durable when it returns.
func (b *book) learn(hosts []contact) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	batch := b.data.NewBatch()
	defer func() { _ = batch.Close() }()
	var news []contact
	for _, c := range hosts {
		if old, ok := b.find(c.Number); c.Number == 0 || ok && old.Moves >= c.Moves {
			continue
		}
		batch.Put(engine.Local, bookKey(addressPrefix, c.Number), []byte(c.Addr))
		if c.Moves > 0 {
			batch.Put(engine.Local, bookKey(movesPrefix, c.Number), binary.BigEndian.AppendUint64(nil, c.Moves))
		}
		news = append(news, c)
	}
	if len(news) == 0 {
		return nil
	}
	if err := batch.Commit(true); err != nil {
		return err
	}
	for _, c := range news {
		b.known.Store(c.Number, c)
	}
	return nil
}

// keep stores an address from a group's data, unless the book has one. It does not wait for the disk.
func (b *book) keep(number uint64, addr string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	key := bookKey(addressPrefix, number)
	if stored, err := local(b.data, key); err != nil || stored != nil {
		return err
	}
	batch := b.data.NewBatch()
	defer func() { _ = batch.Close() }()
	batch.Put(engine.Local, key, []byte(addr))
	return batch.Commit(false)
}

func (b *book) find(number uint64) (contact, bool) {
	c, _ := b.known.Load(number)
	found, ok := c.(contact)
	return found, ok
}

// all returns all hosts, in no order.
func (b *book) all() (all []contact) {
	b.known.Range(func(_, c any) bool {
		all = append(all, c.(contact))
		return true
	})
	return all
}

// contact returns the address of the host with this number, which is empty if this host does not know it.
func (h *Host) contact(number uint64) contact {
	if number == h.number {
		return h.self()
	}
	if c, ok := h.book.find(number); ok {
		return c
	}
	found := ""
	h.store.Views(func(id uint64, v *raftmachine.RegionView) bool {
		if region.FindPeerOn(v.Region, number) != nil {
			found, _ = machine.AddressOf(h.data, id, number)
		}
		return found == ""
	})
	c := contact{Number: number, Addr: found}
	if found != "" {
		h.book.known.LoadOrStore(number, c)
	}
	return c
}

func (h *Host) address(number uint64) string { return h.contact(number).Addr }

// resolver finds addresses for the transport.
type resolver struct{ h *Host }

func (r resolver) Address(_ context.Context, number uint64) (string, error) {
	if addr := r.h.address(number); addr != "" {
		return addr, r.h.book.keep(number, addr)
	}
	return "", errors.Errorf("the address of host %d is not known", number)
}
