// Package rules (internal) contains the rules about regions that all machines of a store use: which changes
// of members, range and merge state are valid and what their result is, which epoch a part of an entry needs,
// and which merges a region records. All of them are pure functions. The same rule checks a part when it is
// proposed, and again on every replica when it is applied.
package rules

import "github.com/pingcap/errors"

// Encode encodes a record that this package or its callers have created, which cannot fail.
func Encode(m interface{ Marshal() ([]byte, error) }) []byte {
	b, err := m.Marshal()
	if err != nil {
		panic(errors.Annotatef(err, "machine: cannot encode %T", m))
	}
	return b
}
