package sim

import (
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/disk_usage"

	"github.com/shoal-kv/shoal/sim/disk"
)

func usageOf(word string) (disk_usage.DiskUsage, error) {
	usage, ok := map[string]disk_usage.DiskUsage{
		"roomy": disk_usage.DiskUsage_Normal, "almost": disk_usage.DiskUsage_AlmostFull,
		"already": disk_usage.DiskUsage_AlreadyFull,
	}[word]
	if !ok {
		return 0, errors.Errorf("%s is no usage of a disk", word)
	}
	return usage, nil
}

// setUsage limits the disks of stores so that they have this usage now.
func (s *script) setUsage(w []string) error {
	usage, err := usageOf(w[1])
	if err != nil {
		return err
	}
	return s.each(w[0], func(st *store) { st.limitDisk(usage, smallReserve) })
}

func (s *script) failSync(w []string) error {
	return s.each(w[0], func(st *store) { st.disk.Fail("log-cache", disk.ErrIO) })
}

func (s *script) damageLog(w []string) error {
	st, err := s.find(w[0])
	if err == nil && (st.p.Up() || !st.disk.DamageLog(0.5)) {
		err = errors.New("the store is up, or its newest segment has fewer than two synced batches")
	}
	return err
}

func (s *script) mendLog(w []string) error {
	return s.each(w[0], func(st *store) { st.disk.MendLog() })
}

// untilUsage waits until a store's disk has a usage.
func (s *script) untilUsage(name, word string) error {
	usage, err := usageOf(word)
	if err != nil {
		return err
	}
	st, err := s.find(name)
	if err != nil {
		return err
	}
	return s.until(60*time.Second, func() bool { return st.disk.Usage == usage })
}

func (s *script) expectUsage(w []string) error {
	if len(w) != 2 {
		return errors.New("expected expect disk STORE USAGE")
	}
	usage, err := usageOf(w[1])
	if err != nil {
		return err
	}
	st, err := s.find(w[0])
	if err == nil && st.disk.Usage != usage {
		err = errors.Errorf("it is %s", st.disk.Usage)
	}
	return err
}

// expectFull succeeds if a step was rejected for lack of space.
func (s *script) expectFull(err error) error {
	switch errors.Cause(err) {
	case nil:
		return errors.New("it succeeds")
	case errDiskFull:
		return nil
	}
	return err
}
