package access

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// Refusal counts requests of a certificate that no grant allows.
type Refusal struct {
	Certificate string `json:"certificate"`
	// May is what the owner of the certificate may not do.
	May   string `json:"may_not"`
	Count uint64 `json:"count"`
	// Last is the time of the latest one, in seconds since 1970.
	Last int64 `json:"last"`
	// AsMember is set if a client has the name of the cluster's members, or a member another name: enforced
	// grants would then not protect the cluster, or would stop it.
	AsMember bool `json:"as_member,omitempty"`
}

const (
	// recent is how long a refusal is reported after the latest request.
	recent = time.Hour
	// maxRefusals limits the refusals that a process lists, and maxOfOne those of one certificate. Those with
	// AsMember have a limit of their own, maxOfOne, because they prevent enforcement.
	maxRefusals, maxOfOne = 50, 10
	// replaceable is the time without a request after which a refusal gives its place to a new one.
	replaceable = time.Minute
	// maxText limits the bytes of each text in a refusal.
	maxText = 128
)

// The texts of the refusals that count what is not listed.
const (
	others  = "(others)"
	omitted = "send more requests, which are not shown"
)

// Refusals remembers what was refused, or would be. It is safe for concurrent use.
type Refusals struct {
	mu    sync.Mutex
	kinds map[refusalKind]*Refusal
}

type refusalKind struct{ certificate, may string }

// Note counts a refusal, and reports whether it is the first of its kind. Then it should be logged.
func (r *Refusals) Note(e *DeniedError, asMember bool, now time.Time) (first bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	kind := refusalKind{shortened(e.Certificate), shortened(e.May)}
	if r.kinds[kind] == nil {
		r.forget(now)
		kind = r.place(kind, asMember, now)
	}
	of := r.kinds[kind]
	if of == nil {
		if r.kinds == nil {
			r.kinds = make(map[refusalKind]*Refusal)
		}
		of = &Refusal{Certificate: kind.certificate, May: kind.may}
		r.kinds[kind] = of
	}
	of.AsMember = of.AsMember || asMember
	of.Count++
	of.Last = now.Unix()
	return of.Count == 1
}

// place returns the kind under which a new refusal is counted. In a full list it removes the refusal that was
// seen longest ago, unless that one is recent too.
func (r *Refusals) place(kind refusalKind, asMember bool, now time.Time) refusalKind {
	var oldest *Refusal
	listed, own, limit := 0, 0, maxRefusals
	if asMember {
		limit = maxOfOne
	}
	for _, of := range r.kinds { // order-free: any of the oldest may go
		if of.AsMember != asMember || of.Certificate == others {
			continue
		}
		if listed++; of.Certificate == kind.certificate {
			own++
		}
		if oldest == nil || of.Last < oldest.Last {
			oldest = of
		}
	}
	if own >= maxOfOne {
		kind.may = omitted
	}
	switch {
	case listed < limit || r.kinds[kind] != nil:
	case now.Unix()-oldest.Last >= int64(replaceable.Seconds()):
		r.omit(oldest)
	default:
		return refusalKind{others, omitted}
	}
	return kind
}

// omit removes a refusal from the list, and counts it among the others. The list would seem complete
// otherwise.
func (r *Refusals) omit(of *Refusal) {
	delete(r.kinds, refusalKind{of.Certificate, of.May})
	kind := refusalKind{others, omitted}
	rest := cmp.Or(r.kinds[kind], &Refusal{Certificate: others, May: omitted})
	rest.Count, rest.Last = rest.Count+of.Count, max(rest.Last, of.Last)
	r.kinds[kind] = rest
}

// shortened returns the beginning of a text. It is a copy, which keeps no long text in memory.
func shortened(text string) string {
	if len(text) <= maxText {
		return text
	}
	return strings.ToValidUTF8(text[:maxText], "") + "…"
}

func (r *Refusals) forget(now time.Time) {
	maps.DeleteFunc(r.kinds, func(_ refusalKind, of *Refusal) bool { return now.Unix()-of.Last > int64(recent.Seconds()) })
}

// Recent returns the refusals of the last hour.
func (r *Refusals) Recent(now time.Time) (list []Refusal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.forget(now)
	for _, of := range r.kinds { // order-free: Merge sorts
		list = append(list, *of)
	}
	return Merge(list)
}

// Merge adds up the refusals of several processes, and sorts them.
func Merge(lists ...[]Refusal) (all []Refusal) {
	at := make(map[refusalKind]int)
	for _, r := range slices.Concat(lists...) {
		kind := refusalKind{r.Certificate, r.May}
		i, known := at[kind]
		if !known {
			at[kind] = len(all)
			all = append(all, r)
			continue
		}
		all[i].Count += r.Count
		all[i].AsMember = all[i].AsMember || r.AsMember
		all[i].Last = max(all[i].Last, r.Last)
	}
	slices.SortFunc(all, func(a, b Refusal) int {
		return cmp.Or(cmp.Compare(a.Certificate, b.Certificate), cmp.Compare(a.May, b.May))
	})
	return all
}
