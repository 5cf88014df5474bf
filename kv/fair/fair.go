// Package fair (internal) limits a queue that all clients of a store share.
//
// A queue that refuses everything at its limit lets one team shut out all others. Here, a full queue refuses
// the owners that have filled it. The others still get a small share each, up to twice the limit in all.
// Nothing is taken out of a queue again, so no work is lost.
package fair

// Allows reports whether an owner may add to a queue of a size. own is the owner's part of it, and owners the
// number of those who have a part.
func Allows(limit, size, own int64, owners int) bool {
	const smallShare = 8 // some hundred owners must take their whole share to reach twice the limit
	return size < limit || size < 2*limit && own <= limit/int64(smallShare*max(owners, 1))
}

// Limit counts the entries of a queue by their owners. It counts only those that arrive while the queue is at
// least half full, so it costs nothing in a store that keeps up. It is not safe for concurrent use.
type Limit[Owner comparable] struct {
	Max     int
	counted map[Owner]int64
}

// Place is an entry of a queue. Its zero value counts for nothing.
type Place[Owner comparable] struct {
	in    *Limit[Owner]
	owner Owner
}

// Crowded reports whether a queue of this size needs Take.
func (l *Limit[Owner]) Crowded(size int) bool { return size >= l.Max/2 }

// Take returns a place in a queue of a size, or false if the owner gets none. It calls owner only if the
// queue is crowded.
func (l *Limit[Owner]) Take(size int, owner func() Owner) (p Place[Owner], ok bool) {
	if !l.Crowded(size) {
		return p, true
	}
	o := owner()
	if !Allows(int64(l.Max), int64(size), l.counted[o], len(l.counted)) {
		return p, false
	}
	if l.counted == nil {
		l.counted = make(map[Owner]int64)
	}
	l.counted[o]++
	return Place[Owner]{l, o}, true
}

// Leave gives the place up. It may be called again.
func (p *Place[Owner]) Leave() {
	if p.in == nil {
		return
	}
	if p.in.counted[p.owner]--; p.in.counted[p.owner] == 0 {
		delete(p.in.counted, p.owner)
	}
	*p = Place[Owner]{}
}
