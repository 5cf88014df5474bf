package usage

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Keys have a structure that only their programs know, such as user:123:name or img/2024/a.jpg. So the
// prefixes in `shoal ctl top` and in the dashboard come from the load itself: a prefix is extended by the
// next word of its keys while few words have most of its load. The prefix user: remains if all users are
// alike, and user:123: appears if this user is busy.

// Interval is the usage of one store between two reports.
type Interval struct {
	Seconds float64
	Clients []Total
	Samples []Sample
}

// EachPrefix calls add for each sample, with its key cut to the prefix that stands for it, and with the time
// in which its amount was used. The samples of a store stand for its whole usage, of which they may be only
// the latest part.
func EachPrefix(stores []Interval, add func(s Sample, seconds float64)) {
	keys := make(map[uint32][]*sampledKey)
	for _, s := range stores {
		var whole, sampled time.Duration
		for _, c := range s.Clients {
			whole += c.Load()
		}
		for _, k := range s.Samples {
			sampled += k.Load()
		}
		seconds := s.Seconds
		if whole > sampled {
			seconds *= float64(sampled) / float64(whole)
		}
		for _, k := range s.Samples {
			keys[k.Keyspace] = append(keys[k.Keyspace], &sampledKey{Sample: k, seconds: seconds})
		}
	}
	for _, id := range slices.Sorted(maps.Keys(keys)) {
		divide(keys[id], 0)
		for _, k := range keys[id] {
			k.Key = k.Key[:k.prefix]
			add(k.Sample, k.seconds)
		}
	}
}

// sampledKey is a sample with the time in which it was taken.
type sampledKey struct {
	Sample
	seconds float64
	// prefix is the length of the prefix that stands for the key.
	prefix int
}

const (
	// fewWords is the maximum number of words by which a prefix is extended, and mostLoad the part of its load
	// that they must have.
	fewWords = 8
	mostLoad = 0.8
	// samplesOfWord is how many samples there must be for each word on average. If nearly each sample has a word
	// of its own, the words say nothing about the load.
	samplesOfWord = 2
)

// divide sets the prefixes of keys that have the first n bytes in common.
func divide(keys []*sampledKey, n int) {
	type word struct {
		keys []*sampledKey
		load float64
		text string
	}
	words, whole := make(map[string]*word), 0.0
	for _, k := range keys {
		k.prefix = n
		text := string(nextWord(k.Key[n:]))
		w := words[text]
		if w == nil {
			w = &word{text: text}
			words[text] = w
		}
		load := k.Load().Seconds() / k.seconds
		w.keys, w.load, whole = append(w.keys, k), w.load+load, whole+load
	}
	if len(words) > 1 && len(keys) < samplesOfWord*len(words) {
		return
	}
	var sorted []*word
	for _, w := range words { // order-free: sorted below
		sorted = append(sorted, w)
	}
	slices.SortFunc(sorted, func(a, b *word) int {
		return cmp.Or(cmp.Compare(b.load, a.load), cmp.Compare(a.text, b.text))
	})
	sorted = sorted[:min(fewWords, len(sorted))]
	most := 0.0
	for _, w := range sorted {
		most += w.load
	}
	if most < mostLoad*whole {
		return
	}
	for _, w := range sorted {
		if w.text != "" {
			divide(w.keys, n+len(w.text))
		}
	}
}

// nextWord returns the letters or the digits at the beginning of a key, with the punctuation mark after them,
// or a single other byte.
func nextWord(key []byte) []byte {
	if len(key) == 0 {
		return nil
	}
	kind, n := kindOf(key[0]), 1
	if kind == otherByte || kind == punctuation {
		return key[:1]
	}
	for n < len(key) && kindOf(key[n]) == kind {
		n++
	}
	if n < len(key) && kindOf(key[n]) == punctuation {
		n++
	}
	return key[:n]
}

type byteKind int

const (
	otherByte byteKind = iota
	letter
	digit
	punctuation
)

func kindOf(b byte) byteKind {
	switch {
	case b >= 'a' && b <= 'z' || b >= 'A' && b <= 'Z':
		return letter
	case b >= '0' && b <= '9':
		return digit
	case b > ' ' && b <= '~':
		return punctuation
	}
	return otherByte
}
