// Package tag (internal) defines the names that programs give to their transactions, such as "checkout".
//
// A tag travels in Context.ResourceGroupTag of each request, and is never stored. Programs may send any
// number of different tags, so each table of tags has a fixed size.
package tag

import (
	"cmp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
)

// MaxSize limits the bytes of a tag.
const MaxSize = 64

// Clean returns the tag for any text. It replaces unprintable characters, and cuts a long text. It refuses
// nothing, because a tag often contains a user's input, and must not make a transaction fail.
func Clean(text string) []byte {
	text = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return utf8.RuneError
		}
		return r
	}, text)
	return []byte(strings.ToValidUTF8(text[:min(len(text), MaxSize)], ""))
}

// Of returns the tag of a request. It is empty if the field has anything but a result of Clean, such as the
// binary data that TiDB sends in it.
func Of(c *kvrpcpb.Context) []byte {
	tag := c.GetResourceGroupTag()
	if len(tag) == 0 || len(tag) > MaxSize || !utf8.Valid(tag) {
		return nil
	}
	for _, r := range string(tag) {
		if !unicode.IsPrint(r) {
			return nil
		}
	}
	return tag
}

// Frequent has the most frequent tags of a series, the most frequent first. A new tag replaces the last one
// and inherits its count (the algorithm Space-Saving). So the counts may be too high, but each tag with more
// than a third of the series is in the list.
type Frequent []Count

// Count is an entry of a Frequent.
type Count struct {
	Tag string `json:"tag"`
	N   uint64 `json:"n"`
}

// maxFrequent limits the length of a Frequent.
const maxFrequent = 3

// Once returns the list of a single tag, which may be empty.
func Once(tag []byte) Frequent {
	if len(tag) == 0 {
		return nil
	}
	return Frequent{{string(tag), 1}}
}

// Add adds the counts of another list.
func (f *Frequent) Add(other Frequent) {
	for _, c := range other {
		list := *f
		switch at := slices.IndexFunc(list, func(known Count) bool { return known.Tag == c.Tag }); {
		case at >= 0:
			list[at].N += c.N
		case len(list) < maxFrequent:
			list = append(list, c)
		default:
			list[maxFrequent-1] = Count{c.Tag, list[maxFrequent-1].N + c.N}
		}
		slices.SortStableFunc(list, func(a, b Count) int { return cmp.Compare(b.N, a.N) })
		*f = list
	}
}

// Tags returns the tags without their counts.
func (f Frequent) Tags() (tags []string) {
	for _, c := range f {
		tags = append(tags, c.Tag)
	}
	return tags
}
