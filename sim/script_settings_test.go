package sim

import (
	"strconv"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// set changes a store's settings in a script.
func (s *script) set(w []string) error {
	st, err := s.find(w[0])
	if err != nil {
		return err
	}
	if w[1] == "election" {
		st.settings.electionTicks, err = strconv.Atoi(w[2])
		return err
	}
	d, err := time.ParseDuration(w[2])
	switch w[1] {
	case "tick":
		st.settings.tick = d
	case "lease":
		st.settings.lease = machine.Instant(d)
	default:
		return errors.Errorf("a store has no setting called %s", w[1])
	}
	return err
}
