package keyclient

import (
	"encoding/hex"
	"regexp"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/proto/memcomparable"
)

var storedKeyInText = regexp.MustCompile(`key: ([0-9A-F]+);`)

// reservedKeyError rewords a store's refusal of a key that belongs to keyspaces. The store's text is that of
// TiKV: it has the stored form of the key, and speaks of API versions, which this client's callers lack.
func reservedKeyError(text string) error {
	var stored []byte
	if found := storedKeyInText.FindStringSubmatch(text); found != nil {
		stored, _ = hex.DecodeString(found[1]) // the next step fails too
	}
	key, _, err := memcomparable.Decode(nil, stored)
	if err != nil {
		return &errcode.Error{Code: errcode.KeyMode, Text: text}
	}
	return errcode.Errorf(errcode.KeyMode, "%.100q cannot be used outside of a keyspace, because this cluster reserves "+
		"the keys that begin with r or x for keyspaces: choose another key, or name a keyspace", userdata.Key(key))
}
