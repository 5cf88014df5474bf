package fixture

import "fmt"

type span struct{ start, end []byte }

func messages(key []byte, s span, id uint64) {
	_ = fmt.Errorf("key %X is not in region %d [%X, %X)", key, id, s.start, s.end)
	_ = fmt.Errorf("the raw key %q has the type %T", key, s)
	_ = fmt.Errorf("region %d lacks %X", id, key) // want "would show key"
	_ = fmt.Errorf("key %s", string(key))         // want "would show string(key)"
	_ = fmt.Errorf("key %v", key)                 // want "would show key"
	_ = fmt.Errorf("range %v", &s)                // want "would show &s"
	_ = fmt.Errorf("the header %x", key)          // it is no user's data
}
