package keyclient

import (
	"bytes"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// stride guesses where the next pages of a long scan begin, so that the scan can request several at once. A
// store could name such keys only by reading up to them, which is most of the work.
//
// Most keys end with a counter or with random digits. So a stride treats keys as numbers, whose digits are
// the bytes in which neighbouring keys differ, and measures the distance between two keys of a page. A wrong
// guess only makes a page shorter, or leaves some rows for another request.
type stride struct {
	// digits are in ascending order. They are nil if there is no guess.
	digits []byte
	// distance has a difference of digits for each position of a key. It is negative in a reverse scan.
	distance []int
}

// strideDigits is the number of positions that a distance has, from the first in which the keys differ.
const strideDigits = 6

// newStride returns the distance from the first to the last of some keys, which are in the order of a scan.
func newStride(keys [][]byte) (s stride) {
	from, to := keys[0], keys[len(keys)-1]
	common := keyrange.CommonLength(from, to)
	s.distance = make([]int, min(common+strideDigits, len(from), len(to)))
	var isDigit [256]bool
	for _, key := range keys {
		for at := common; at < min(len(key), len(s.distance)); at++ {
			if key[at] != from[at] {
				isDigit[key[at]], isDigit[from[at]] = true, true
			}
		}
	}
	for b, is := range isDigit {
		if is {
			s.digits = append(s.digits, byte(b))
		}
	}
	for at := common; at < len(s.distance); at++ {
		s.distance[at] = bytes.IndexByte(s.digits, to[at]) - bytes.IndexByte(s.digits, from[at])
	}
	return s
}

// after returns the key at the stride's distance from a key, or nil if there is no guess. Bytes that are no
// digits stay as they are, like separators.
func (s *stride) after(key []byte) []byte {
	if s.digits == nil || len(key) < len(s.distance) {
		return nil
	}
	next, carry, base := bytes.Clone(key[:len(s.distance)]), 0, len(s.digits)
	for at := len(next) - 1; at >= 0; at-- {
		digit := bytes.IndexByte(s.digits, next[at])
		if digit < 0 {
			continue
		}
		sum := digit + s.distance[at] + carry + base // which is not negative
		next[at], carry = s.digits[sum%base], sum/base-1
	}
	if carry != 0 {
		return nil
	}
	return next
}
