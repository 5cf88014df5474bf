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
//
// The key is outside of SealedPrefixes, because the first term of a new cluster saves it before encryption
// begins. The cluster would otherwise count as one whose schedulers have had plaintext.
const inheritedKey = "replication/inherited"

// fileItems returns the items that a scheduler's file can have.
func fileItems(c *schedule.Config) map[string]string {
	return map[string]string{
		"max-replicas":    strconv.Itoa(c.MaxReplicas),
		"location-labels": strings.Join(c.LocationLabels, ","),
		"isolation-level": c.IsolationLevel,
	}
}

// inherit gives the items that no administrator has set the values of the leader's file, and returns the ops
// that save them. An item that does not fit the other settings keeps its value, and err names it.
//
// The schedulers' files may differ, for example after one was replaced. A change of the leader must not
// remove replicas then. So a file never lowers max-replicas, and an item that it lacks keeps its value.
func (s *settings) inherit(file *schedule.Config) (ops []Op, err error) {
	switch defaults := schedule.DefaultConfig(); {
	case !s.configSaved && s.inherited == nil:
		s.inherited = fileItems(file)
	case !s.configSaved:
		s.config, _ = s.config.With(s.inherited) // an earlier leader has checked them
	case s.inherited == nil: // an earlier release has saved it: a default counts as not set
		s.inherited = fileItems(&defaults)
	}
	saved, values := fileItems(&s.config), fileItems(file)
	maps.DeleteFunc(s.inherited, func(name, value string) bool { return value != saved[name] })
	maps.DeleteFunc(values, func(name, value string) bool {
		_, inherited := s.inherited[name]
		return !inherited || value == "" || name == "max-replicas"
	})
	if _, inherited := s.inherited["max-replicas"]; inherited {
		s.config.MaxReplicas = max(s.config.MaxReplicas, file.MaxReplicas)
	}
	if config, unfit := s.config.With(values); unfit == nil {
		s.config = config
	} else {
		err = errors.Annotate(unfit, "the labels in the table [replication] of the configuration file have no effect")
	}
	for name, value := range fileItems(&s.config) { // order-free: only updates
		if _, inherited := s.inherited[name]; inherited {
			s.inherited[name] = value
		}
	}
	ops = []Op{{inheritedKey, mustJSON(s.inherited)}}
	if s.configSaved {
		ops = append(ops, Op{configKey, mustJSON(s.config)})
	}
	return ops, err
}
