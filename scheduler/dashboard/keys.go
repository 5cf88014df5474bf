package dashboard

import (
	"encoding/hex"
	"fmt"
	"net/http"
	"regexp"
	"slices"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/memcomparable"
	"github.com/shoal-kv/shoal/proto/registration"
)

// The page neither prints nor parses keys, because a second printer would drift apart from that of
// `shoal ctl`. Each answer lists the texts of its keys instead. They must not replace the digits within a
// sentence: package audit finds only the digits there, and would show the text to a monitor.

// printer collects the texts of the keys in one answer.
type printer struct {
	data  registration.Data
	names map[uint32]string
	// Boundaries are in the form in which stores keep keys, and Keys are users' keys.
	Boundaries []printedKey `json:"boundaries,omitempty"`
	Keys       []printedKey `json:"keys,omitempty"`
}

// printedKey has the names of fields that package audit hides.
type printedKey struct {
	Hex string `json:"hex"`
	Key string `json:"key"`
}

func newPrinter(o Overview) *printer { return &printer{data: o.Data, names: o.KeyspaceNames} }

func (p *printer) addKey(key []byte) {
	p.Keys = append(p.Keys, printedKey{hex.EncodeToString(key), form.Auto.Show(key)})
}

func (p *printer) addBoundary(stored []byte) {
	if len(stored) > 0 {
		p.Boundaries = append(p.Boundaries, printedKey{hex.EncodeToString(stored), p.boundary(stored)})
	}
}

// encodedKey matches the boundaries in the scheduler's sentences: groups of nine bytes.
var encodedKey = regexp.MustCompile(`\b(?:[0-9A-F]{18})+\b`)

// addSentences adds the encoded boundaries in texts of the scheduler.
func (p *printer) addSentences(texts ...string) {
	for _, text := range texts {
		for _, digits := range encodedKey.FindAllString(text, -1) {
			if _, whole := decode(fromHex(digits)); whole && p.data.HasTransactions() {
				p.addBoundary(fromHex(digits))
			}
		}
	}
}

// fromHex decodes a key of an answer.
func fromHex(digits string) []byte {
	key, _ := hex.DecodeString(digits) // a store may send anything, which the page then shows in digits
	return key
}

// boundary returns the user's key at a boundary. An unused cluster can already have encoded boundaries.
func (p *printer) boundary(stored []byte) string {
	if key, whole := decode(stored); whole && p.data != registration.RawData {
		return p.inKeyspace(key)
	}
	if !p.data.HasTransactions() {
		return form.Auto.Show(stored)
	}
	// The history keeps only the first groups of a long key.
	if key, whole := decode(memcomparable.Encode(slices.Clip(stored), nil)); whole {
		return p.inKeyspace(key) + form.Ellipsis
	}
	return "(stored as) " + form.Auto.Show(stored)
}

func decode(stored []byte) (key []byte, whole bool) {
	key, rest, err := memcomparable.Decode(nil, stored)
	return key, err == nil && len(rest) == 0
}

// inKeyspace prints a key with the name of its keyspace in place of the prefix.
func (p *printer) inKeyspace(key []byte) string {
	id, prefixed := keyspace.IDOf(key)
	if !prefixed || p.data != registration.KeyspaceData {
		return form.Auto.Show(key)
	}
	name, known := p.names[id]
	if !known {
		name = fmt.Sprint("keyspace ", id)
	}
	switch rest := keyspace.TrimPrefix(key); {
	case len(rest) > 0:
		return name + ": " + form.Auto.Show(rest)
	case !known && p.names[id-1] != "":
		return p.names[id-1] + ": (end)"
	case keyspace.Mode(key[0]) == keyspace.Raw:
		return name + ": (first raw key)"
	}
	return name + ": (first transactional key)"
}

// locate answers with the region of ?key=. With the ID of a ?keyspace=, it is a key of that keyspace's
// transactions, or with ?raw one of its raw keys.
func locate(s Source, r *http.Request) (any, error) {
	query := r.URL.Query()
	key, err := form.Auto.Parse(query.Get("key"))
	if err != nil {
		return nil, &refusal{http.StatusBadRequest, err.Error()}
	}
	if len(key) == 0 {
		return nil, &refusal{http.StatusBadRequest, "the key is empty"}
	}
	id, err := number(r, "keyspace", -1, 0, int(keyspace.MaxID))
	if err != nil {
		return nil, err
	}
	if id >= 0 {
		mode := keyspace.Txn
		if query.Has("raw") {
			mode = keyspace.Raw
		}
		key = append(keyspace.Prefix(mode, uint32(id)), key...)
	}
	if s.Overview(1).Data.HasTransactions() {
		key = memcomparable.Encode(nil, key)
	}
	for _, holder := range s.Regions(key, keyrange.After(key)) {
		if found, ok := s.Region(holder.ID()); ok {
			return locatedJSON{regionOf(s, found), form.Auto.Doubt(query.Get("key"))}, nil
		}
	}
	return nil, &refusal{http.StatusNotFound, "no region is known to hold this key: a split or merge is being reported; ask again"}
}

type locatedJSON struct {
	regionJSON
	// Doubt continues the words "The key" if the user probably meant another key. It may quote the key, which
	// only administrators can send.
	Doubt string `json:"doubt,omitempty"`
}
