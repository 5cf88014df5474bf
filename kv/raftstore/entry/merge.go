package entry

import (
	"encoding/binary"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
)

// The bodies of a merge's parts:
//
//	prepare  = metapb.Region                            the target with the epoch that it must keep
//	commit   = declined:1 uvarint(index) metapb.Region  the source after its preparation at index;
//	                                                    declined: the target refuses the merge
//	rollback = uvarint(index)                           the preparation that is cancelled

// EncodePrepareMerge returns the body that freezes a region so that target can absorb it.
func EncodePrepareMerge(target *metapb.Region) []byte { return appendRegion(nil, target) }

// DecodePrepareMerge reads a body of EncodePrepareMerge.
func DecodePrepareMerge(body []byte) (target *metapb.Region, err error) {
	return decodeRegion(body, "merge preparation")
}

// CommitMergeBody names the source that the target absorbs, or refuses if Declined.
type CommitMergeBody struct {
	Declined bool
	// Index is the index of the preparation in the source's log.
	Index  uint64
	Source *metapb.Region
}

// EncodeCommitMerge returns the body of a CommitMerge.
func EncodeCommitMerge(b CommitMergeBody) []byte {
	body := []byte{0}
	if b.Declined {
		body[0] = 1
	}
	return appendRegion(binary.AppendUvarint(body, b.Index), b.Source)
}

// DecodeCommitMerge reads a body of EncodeCommitMerge.
func DecodeCommitMerge(body []byte) (b CommitMergeBody, err error) {
	d := decoder{unread: body}
	declined := d.byte()
	b.Declined, b.Index = declined == 1, d.uvarint()
	if d.bad || declined > 1 || b.Index == 0 {
		return b, errors.Annotate(ErrMalformed, "merge")
	}
	b.Source, err = decodeRegion(d.unread, "merge")
	return b, err
}

// EncodeRollbackMerge returns the body that cancels the preparation at index.
func EncodeRollbackMerge(index uint64) []byte { return binary.AppendUvarint(nil, index) }

// DecodeRollbackMerge reads a body of EncodeRollbackMerge.
func DecodeRollbackMerge(body []byte) (index uint64, err error) {
	d := decoder{unread: body}
	index = d.uvarint()
	if d.bad || len(d.unread) > 0 || index == 0 {
		return 0, errors.Annotate(ErrMalformed, "merge rollback")
	}
	return index, nil
}

func appendRegion(dst []byte, r *metapb.Region) []byte {
	enc, err := r.Marshal()
	if err != nil {
		panic("entry: a metapb.Region that cannot be encoded: " + err.Error())
	}
	return append(dst, enc...)
}

func decodeRegion(b []byte, what string) (*metapb.Region, error) {
	r := new(metapb.Region)
	if err := r.Unmarshal(b); err != nil || r.Id == 0 || r.RegionEpoch == nil || len(r.Peers) == 0 {
		return nil, errors.Annotatef(ErrMalformed, "%s without a region", what)
	}
	return r, nil
}
