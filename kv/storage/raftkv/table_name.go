package raftkv

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/storage"
)

// tableName is the name under which every store keeps a table. It contains everything that the replicas must
// agree on: the region's epoch, and the checksum of the content.
type tableName struct {
	region, version, confVer uint64
	// suffix is the ingest's id, the column family and the checksum.
	suffix string
}

func nameOf(r *metapb.Region, t *storage.Table) string {
	return tableName{
		r.Id, r.RegionEpoch.GetVersion(), r.RegionEpoch.GetConfVer(),
		// A table's ID is no user's data.
		fmt.Sprintf("%s-%s-%08x", hex.EncodeToString(t.ID), t.CF, t.Sum),
	}.String()
}

func (n tableName) String() string {
	return fmt.Sprintf("%d-%d-%d-%s", n.region, n.version, n.confVer, n.suffix)
}

// parseTableName reads the result of String.
func parseTableName(name string) (n tableName, err error) {
	parts := strings.SplitN(name, "-", 4)
	if len(parts) < 4 {
		return n, errors.Errorf("%q is no table's name", name)
	}
	for i, field := range []*uint64{&n.region, &n.version, &n.confVer} {
		if *field, err = strconv.ParseUint(parts[i], 10, 64); err != nil {
			return n, errors.Annotatef(err, "table %q", name)
		}
	}
	n.suffix = parts[3]
	return n, nil
}
