package machine

import (
	"maps"
	"strconv"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/scheduler/schedule"
)

// The leader's file decides each of its items until an administrator sets that item. To save only the items
// that were set would be simpler. But a leader of an earlier release gives the missing items their built-in
// defaults, and would reduce five replicas to three. So configKey has all items, and inheritedKey lists those
// that came from a file, with their values. An item whose saved value differs was set under such a leader.
const inheritedKey = schedulePrefix + "inherited"

// fileItems returns the items that a scheduler's file can have.
func fileItems(c *schedule.Config) map[string]string {
	return map[string]string{
		"max-replicas":    strconv.Itoa(c.MaxReplicas),
		"location-labels": strings.Join(c.LocationLabels, ","),
		"isolation-level": c.IsolationLevel,
	}
}

// inherit gives the items that no administrator has set the values of the leader's file.
func (s *settings) inherit(file *schedule.Config) error {
	switch defaults := schedule.DefaultConfig(); {
	case !s.configSaved:
		s.inherited = fileItems(file)
	case s.inherited == nil: // an earlier release has saved it: a default counts as not set, unless that costs replicas
		if s.inherited = fileItems(&defaults); file.MaxReplicas < defaults.MaxReplicas {
			delete(s.inherited, "max-replicas")
		}
	}
	saved, values := fileItems(&s.config), fileItems(file)
	maps.DeleteFunc(values, func(name, _ string) bool {
		inherited, found := s.inherited[name]
		return !found || inherited != saved[name]
	})
	config, err := s.config.With(values)
	if err != nil {
		return errors.Annotate(err, "the table [replication] of the configuration file does not fit the cluster's settings")
	}
	s.config, s.inherited = config, values
	return nil
}
