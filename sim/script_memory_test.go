package sim

import (
	"strconv"
	"strings"

	"github.com/pingcap/errors"
)

// expectEntries checks the limit for the raft entries in a store's memory: X below N.
func (s *script) expectEntries(w []string) error {
	if len(w) != 3 {
		return errors.New("expected a store, below, and a number")
	}
	st, err := s.find(w[0])
	if err != nil {
		return err
	}
	most, err := strconv.ParseUint(w[2], 10, 64)
	if err != nil {
		return err
	}
	if now := st.step.EntryBytes(); now >= most {
		return errors.Errorf("%d bytes of entries are in memory", now)
	}
	return nil
}

// fill writes enough data to be noticeable in a store's memory.
func (s *script) fill(w []string) error {
	n, err := strconv.Atoi(w[0])
	for i := 0; i < n && err == nil; i++ {
		err = s.must("put", []string{w[1] + strconv.Itoa(i), strings.Repeat("x", 1000), "on", w[3]})
	}
	return err
}

// erase deletes what fill has written.
func (s *script) erase(w []string) error {
	n, err := strconv.Atoi(w[0])
	for i := 0; i < n && err == nil; i++ {
		err = s.must("del", []string{w[1] + strconv.Itoa(i), "on", w[3]})
	}
	return err
}
