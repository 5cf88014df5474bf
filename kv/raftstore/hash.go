package raftstore

import (
	"bytes"
	"encoding/binary"
	"math/bits"

	"github.com/cespare/xxhash/v2"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
	"github.com/shoal-kv/shoal/proto/consistency"
)

// computeHash hashes the region's epoch, range and data in the job's snapshot, and closes the snapshot. It
// returns the hashes of the parts only if the job needs them.
func computeHash(t *apply.ComputeHash, pace snapfile.Pace) (sum uint64, parts []consistency.Part, err error) {
	defer func() {
		if e := t.Snapshot.Close(); err == nil {
			err = e
		}
	}()
	r := t.Region
	h := &regionHash{digest: xxhash.New(), pace: pace}
	if t.Parts {
		h.parts = new(hashParts)
	}
	h.numbers(r.Id, r.RegionEpoch.GetVersion(), r.RegionEpoch.GetConfVer())
	h.bytes(r.StartKey)
	h.bytes(r.EndKey)
	for _, cf := range engine.DataCFs {
		h.numbers(uint64(cf))
		if err := h.family(cf, r, t.Snapshot); err != nil {
			return 0, nil, err
		}
		if h.parts != nil {
			parts = append(parts, h.parts.end(cf)...)
		}
	}
	return h.digest.Sum64(), parts, nil
}

// regionHash hashes the length of each key and value before its bytes, so that different regions never
// produce the same input.
type regionHash struct {
	digest *xxhash.Digest
	pace   snapfile.Pace
	unpaid int
	parts  *hashParts // nil if only the whole region is hashed
	buf    [8]byte
}

func (h *regionHash) numbers(list ...uint64) {
	for _, n := range list {
		binary.LittleEndian.PutUint64(h.buf[:], n)
		_, _ = h.digest.Write(h.buf[:]) // never fails
	}
}

func (h *regionHash) bytes(b []byte) {
	h.numbers(uint64(len(b)))
	_, _ = h.digest.Write(b)
	h.unpaid += len(b)
}

func (h *regionHash) family(cf engine.CF, r *metapb.Region, snap engine.Snapshot) (err error) {
	it, err := snap.NewIterator(cf, engine.IterOptions{Lower: r.StartKey, Upper: rangeEnd(r)})
	if err != nil {
		return err
	}
	defer func() {
		if e := it.Close(); err == nil {
			err = e
		}
	}()
	for ok := it.SeekGE(nil); ok; ok = it.Next() {
		h.bytes(it.Key())
		h.bytes(it.Value())
		if h.parts != nil {
			h.parts.add(it.Key(), it.Value())
		}
		if h.unpaid < paceStep || h.pace == nil {
			continue
		}
		if err := h.pace(h.unpaid); err != nil {
			return err
		}
		h.unpaid = 0
	}
	return nil
}

// hashParts divides a column family into at most maxParts parts, so that replicas that differ can find out
// where. The boundaries must be the same on all replicas, although their keys differ. So each key decides by
// its own hash whether a part begins there: if the last bits of the hash are 0. When there are too many
// parts, one more bit must be 0, and the parts between the remaining boundaries are joined. The hash of a
// part is a sum, which permits this.
type hashParts struct {
	list  []consistency.Part
	marks []uint64 // the hash of each part's End
	sum   uint64
	bits  int
}

const maxParts = 64

func (p *hashParts) add(key, value []byte) {
	mark := xxhash.Sum64(key)
	if bits.TrailingZeros64(mark) >= p.bits {
		p.list = append(p.list, consistency.Part{End: bytes.Clone(key), Sum: p.sum})
		p.marks, p.sum = append(p.marks, mark), 0
		for len(p.list) >= maxParts {
			p.join()
		}
	}
	p.sum += (mark | 1) * xxhash.Sum64(value) // a product, because two keys could have exchanged their values
}

// join merges neighbouring parts, so that about half as many remain. A boundary stays if its mark has enough
// trailing zero bits, so all replicas keep the same boundaries.
func (p *hashParts) join() {
	p.bits++
	kept, sum := 0, uint64(0)
	for i, part := range p.list {
		sum += part.Sum
		if bits.TrailingZeros64(p.marks[i]) < p.bits {
			continue
		}
		p.list[kept], p.marks[kept] = consistency.Part{End: part.End, Sum: sum}, p.marks[i]
		kept, sum = kept+1, 0
	}
	p.list, p.marks, p.sum = p.list[:kept], p.marks[:kept], p.sum+sum
}

// end returns the parts of a column family, and begins the next one.
func (p *hashParts) end(cf engine.CF) []consistency.Part {
	list := append(p.list, consistency.Part{Sum: p.sum})
	for i := range list {
		list[i].CF = uint8(cf)
	}
	*p = hashParts{}
	return list
}
