package fixture

import (
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/shoal-kv/shoal/internal/userdata"
)

type span struct{ start, end []byte }

type bare []byte

func (b bare) String() string { return hex.EncodeToString(b) } // a method excuses nothing

func messages(key []byte, s span, id uint64) {
	_ = fmt.Errorf("%v is not in region %d %v", userdata.Key(key), id, userdata.Range(s.start, s.end))
	_ = fmt.Errorf("the raw %q has the type %T", userdata.Key(key), s)
	_ = fmt.Errorf("region %d cannot be split at %X", id, key)
	_ = fmt.Errorf("region %d lacks key %X", id, key)   // want "would show key"
	_ = fmt.Errorf("key %s", string(key))               // want "would show string(key)"
	_ = fmt.Errorf("key %s", string(userdata.Key(key))) // want "would show string(userdata.Key(key))"
	_ = fmt.Errorf("at %v", bare(key))                  // want "would show bare(key)"
	_ = errors.New("at " + hex.EncodeToString(key))     // want "hex.EncodeToString(key)"
	_ = fmt.Errorf("range %v", &s)                      // want "would show &s"
	_ = fmt.Errorf("the header %x", key)                // it is no user's data
}
