package usage

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// maxTags limits the table of tags.
const maxTags = 1024

// Tag is a tag of transactions in one keyspace.
type Tag struct {
	// Name is empty in an answer to a caller who may not see keys.
	Name     string `json:"tag"`
	Keyspace uint32 `json:"keyspace"`
}

// TagTotal is what the requests with a tag have used since the tag has entered the store's table. The totals
// of the clients include it.
type TagTotal struct {
	Tag
	Amount
}

// tagTable has the usage of the busiest tags. It has a mutex of its own, so that requests with a tag never
// delay the others.
type tagTable struct {
	mu       sync.Mutex
	accounts map[Tag]*account
}

// AddTagged records a request with a tag. The caller also records it for its client.
func (r *Recorder) AddTagged(now time.Time, keyspace uint32, tag []byte, a Amount) {
	t := &r.tags
	t.mu.Lock()
	defer t.mu.Unlock()
	of := t.accounts[Tag{string(tag), keyspace}]
	if of == nil {
		if len(t.accounts) >= maxTags {
			t.evict(now)
		}
		of = new(account)
		t.accounts[Tag{string(tag), keyspace}] = of
	}
	of.Amount.Add(a)
	of.last = now
}

// evict removes the half of the tags with the least load, beginning with those that are no longer used. If a
// full table refused new tags, one program with a tag for each request would hide the tags of all others.
func (t *tagTable) evict(now time.Time) {
	type ranked struct {
		Tag
		load time.Duration
	}
	all := make([]ranked, 0, len(t.accounts))
	for tag, of := range t.accounts { // order-free: tags with the same load are equally expendable
		load := of.Load()
		if now.Sub(of.last) >= forgetAfter {
			load = 0
		}
		all = append(all, ranked{tag, load})
	}
	slices.SortFunc(all, func(a, b ranked) int { return cmp.Compare(a.load, b.load) })
	for _, r := range all[:len(all)/2] {
		delete(t.accounts, r.Tag)
	}
}

func (t *tagTable) totals() (list []TagTotal) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for tag, of := range t.accounts { // order-free: sorted below
		list = append(list, TagTotal{tag, of.Amount})
	}
	slices.SortFunc(list, func(a, b TagTotal) int {
		return cmp.Or(cmp.Compare(a.Keyspace, b.Keyspace), cmp.Compare(a.Name, b.Name))
	})
	return list
}
