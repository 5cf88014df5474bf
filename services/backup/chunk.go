package backup

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"

	"github.com/golang/snappy"
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/cdcpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// A chunk is an object of the log. It is written once, as a whole, so every bad byte is damage. Its name is
//
//	FROM-RUN/NUMBER-RESOLVED[.gap]
//
// The chunks of a run from number 1 up to this one have all changes above the timestamp FROM and up to
// RESOLVED, and perhaps later ones. The changes of a key are in the order of their commits. The suffix marks
// a chunk with gaps, or with the news of a deleted keyspace, so that a listing and few reads show which
// moments can be restored. The content is
//
//	"shoallog"  crc32c of the rest:4  snappy(uvarint(len(header)) header rows)
//
// with a chunkHeader as JSON, and the rows as a cdcpb.Event_Entries.

const (
	chunkMagic = "shoallog"
	gapSuffix  = ".gap"
	// chunkSize is the size of the rows from which on a chunk is complete. rowOverhead is added for each row, so
	// that many small rows need no more memory than few large ones.
	chunkSize   = 16 << 20
	rowOverhead = 160
	// maxUnpacked limits what a reader allocates. A chunk exceeds chunkSize by at most one row.
	maxUnpacked = 256 << 20
)

// chunkName is the name of a chunk.
type chunkName struct {
	from             uint64
	run              string
	number, resolved uint64
	hasGaps          bool
}

func (n chunkName) String() string {
	name := fmt.Sprintf("%020d-%s/%010d-%020d", n.from, n.run, n.number, n.resolved)
	if n.hasGaps {
		name += gapSuffix
	}
	return name
}

var chunkPattern = regexp.MustCompile(`^(\d{20})-([0-9a-f]+)/(\d{10})-(\d{20})(\.gap)?$`)

func parseChunkName(name string) (chunkName, bool) {
	parts := chunkPattern.FindStringSubmatch(name)
	if parts == nil {
		return chunkName{}, false
	}
	number := func(i int) uint64 {
		n, _ := strconv.ParseUint(parts[i], 10, 64) // too large a number differs below
		return n
	}
	n := chunkName{number(1), parts[2], number(3), number(4), parts[5] != ""}
	return n, n.String() == name
}

// chunkHeader repeats where a chunk belongs, so that one which was renamed or copied is not replayed.
type chunkHeader struct {
	Name   string `json:"name"`
	Backup string `json:"backup"`
	// Keyspaces are those of the cluster, if the keys have the prefixes of their keyspaces.
	Keyspaces []api.Keyspace `json:"keyspaces,omitempty"`
	// Deleted are the keyspaces that the cluster had deleted before the timestamp Listed.
	Deleted registration.KeyspaceIDs `json:"deleted,omitempty"`
	Listed  uint64                   `json:"listed,omitempty"`
}

func encodeChunk(h *chunkHeader, rows []*cdcpb.Event_Row) ([]byte, error) {
	header, err := json.Marshal(h)
	if err != nil {
		return nil, err
	}
	body, err := (&cdcpb.Event_Entries{Entries: rows}).Marshal()
	if err != nil {
		return nil, err
	}
	if len(header)+len(body)+binary.MaxVarintLen64 > maxUnpacked {
		return nil, errors.Errorf("a chunk of changes has %d bytes, and the limit is %d", len(header)+len(body), maxUnpacked)
	}
	packed := snappy.Encode(nil, append(protowire.AppendBytes(nil, header), body...))
	return append(binary.BigEndian.AppendUint32([]byte(chunkMagic), checksum(packed)), packed...), nil
}

func decodeChunk(data []byte) (h chunkHeader, rows []*cdcpb.Event_Row, err error) {
	data, ok := bytes.CutPrefix(data, []byte(chunkMagic))
	if !ok || len(data) < 4 || binary.BigEndian.Uint32(data) != checksum(data[4:]) {
		return h, nil, errors.New("its checksum is wrong")
	}
	if size, err := snappy.DecodedLen(data[4:]); err != nil || size > maxUnpacked {
		return h, nil, errors.New("its length is invalid")
	}
	if data, err = snappy.Decode(nil, data[4:]); err != nil {
		return h, nil, err
	}
	header, n := protowire.ConsumeBytes(data)
	if n < 0 {
		return h, nil, errors.New("it has no header")
	}
	if err := json.Unmarshal(header, &h); err != nil {
		return h, nil, err
	}
	var entries cdcpb.Event_Entries
	err = entries.Unmarshal(data[n:])
	return h, entries.Entries, err
}
