package commands

import (
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// checkGrants returns an error unless the sender may use all keys that a request names. asReader is
// Admission.AsReader.
func (g *Gate) checkGrants(q *Applicant, uses *request.Uses) (asReader bool, err error) {
	use := q.use()
	if uses.Whole() && q.Claims { // it may never reach a region, and would still change the cluster
		return false, g.judge(q.Rights.CheckWriter(use, q.Key))
	}
	if uses.ForReaders && (uses.Whole() || checkUses(q.Rights, use, uses) != nil) {
		use.Write, asReader = false, q.Rights.Enforced()
	}
	return asReader, g.judge(checkUses(q.Rights, use, uses))
}

func checkUses(rights *access.Rights, use access.Use, uses *request.Uses) error {
	for _, list := range [...][][]byte{uses.Keys, uses.Others} {
		for _, key := range list {
			if err := rights.CheckKey(use, key); err != nil {
				return err
			}
		}
	}
	use.OmitsKeyspaces = uses.OmitsKeyspaces && !use.V2
	for _, r := range uses.Ranges {
		if err := rights.CheckRange(use, r.Start, r.End); err != nil {
			return err
		}
	}
	return nil
}

func (q *Applicant) use() access.Use {
	return access.Use{Write: q.Writes, Raw: q.Mode == keyspace.Raw, V2: q.Version == keyspace.V2}
}

// Allowed reports whether the sender's grants allow the request for all keys of a region.
func (q *Applicant) Allowed(r *metapb.Region) bool {
	all := q.keysOf(r)
	return q.Rights == nil || q.Rights.CheckRange(q.use(), all.Start, all.End) == nil
}

func (q *Applicant) keysOf(r *metapb.Region) request.KeyRange {
	return request.KeyRange{Start: userKey(q.use(), r.GetStartKey()), End: userKey(q.use(), r.GetEndKey())}
}

// userKey returns a region's boundary in the form in which clients send keys.
func userKey(use access.Use, boundary []byte) []byte {
	if use.Raw && !use.V2 {
		return boundary
	}
	if key, err := keys.DecodeKey(boundary); err == nil {
		return key
	}
	return boundary
}
