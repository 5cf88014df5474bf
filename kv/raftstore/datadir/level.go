package datadir

import (
	"encoding/binary"
	"fmt"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/feature"
)

// An identity begins with its format version. In version 1 the StoreIdent follows, and any build
// opens the data. In version 2 a uvarint comes before it: the feature level that a build must know. Release
// 0.1.0 refuses version 2, and later builds refuse a level that they do not know, so that a build that
// cannot read the data never serves it. The data engine's identity gets a level when the cluster's upgrade is
// finished.

// FormatVersion is the version of all data that release 0.1.0 writes to disk.
const FormatVersion = 1

const levelledVersion = 2

// NewerDataError means that a store's data needs a newer build.
type NewerDataError struct{ Level uint32 }

func (e *NewerDataError) Error() string {
	return fmt.Sprintf("the data belong to a cluster whose upgrade to feature level %d is finished, and this build of shoal knows level %d: "+
		"start the newer build on them again", e.Level, feature.Latest)
}

func encodeIdent(ident *raft_serverpb.StoreIdent, level uint32) ([]byte, error) {
	head := []byte{FormatVersion}
	if level > 0 {
		head = binary.AppendUvarint([]byte{levelledVersion}, uint64(level))
	}
	b, err := ident.Marshal()
	return append(head, b...), errors.Trace(err)
}

func decodeIdent(b []byte) (ident *raft_serverpb.StoreIdent, level uint32, err error) {
	ident = new(raft_serverpb.StoreIdent)
	if len(b) > 0 && b[0] == FormatVersion {
		return ident, 0, errors.Annotate(ident.Unmarshal(b[1:]), "store ident")
	}
	if len(b) > 0 && b[0] == levelledVersion {
		if level, n := binary.Uvarint(b[1:]); n > 0 {
			if level > uint64(feature.Latest) {
				return nil, uint32(level), &NewerDataError{Level: uint32(level)}
			}
			return ident, uint32(level), errors.Annotate(ident.Unmarshal(b[1+n:]), "store ident")
		}
	}
	// The ident is no user's data.
	return nil, 0, errors.Errorf("written by another release, or damaged: this one reads format versions %d and %d, the ident begins with %.16X",
		FormatVersion, levelledVersion, b)
}

// Level returns the feature level that a build must know to open the data, and 0 without an identity.
func (d Directory) Level() (uint32, error) {
	_, level, err := readIdent(inEngine{d.DataEngine})
	return level, err
}

// RaiseLevel raises the level that the data needs, if it is lower.
func (d Directory) RaiseLevel(level uint32) error {
	ident, needed, err := readIdent(inEngine{d.DataEngine})
	if err != nil || ident == nil || needed >= level {
		return err
	}
	return writeIdent(inEngine{d.DataEngine}, ident, level)
}

func readIdent(in records) (*raft_serverpb.StoreIdent, uint32, error) {
	b, err := in.Record(keys.StoreIdent())
	if err != nil || b == nil {
		return nil, 0, err
	}
	return decodeIdent(b)
}
