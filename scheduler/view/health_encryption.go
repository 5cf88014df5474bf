package view

import (
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// encryption adds findings about what is not encrypted in a cluster where something is.
func (e *examination) encryption(all processes) {
	const next = "shoal ctl store encryption"
	if all.where(func(p process) bool { return p.encryption != nil }) == "" {
		return
	}
	// find adds a finding about the processes that match, and reports whether there are any.
	find := func(level api.Level, text, do string, match func(process) bool) bool {
		names := all.that(match)
		if names != "" {
			e.find(level, time.Time{}, next, do, text, names)
		}
		return names != ""
	}
	for _, p := range all {
		if p.encryption != nil && p.encryption.Problem != "" {
			e.find(api.Risk, time.Time{}, next, "free space on its disk, or repair it: "+p.encryption.Problem,
				"%s cannot rotate its keys or rewrite its files", p.name)
		}
	}
	if all.where(func(p process) bool { return p.encryption.On() }) != "" {
		find(api.Waits, "the data of %s is not encrypted", "set [security.encryption] for them too, and restart one "+
			"after the other", func(p process) bool { return !p.encryption.On() })
	}
	find(api.Waits, "the files of %s are being rewritten for encryption", "",
		func(p process) bool { return p.encryption != nil && p.encryption.Pending() > 0 })
	waiting := find(api.Waits, "the encryption settings of %s are not applied yet",
		"give all schedulers the same [security.encryption], keep them running, and finish the upgrade",
		func(p process) bool { return p.isScheduler && p.encryption != nil && !p.encryption.Counted })
	if !waiting { // until then, a replacement would receive the plaintext
		find(api.Waits, "%s may still have region boundaries in plaintext", "replace one after the other: remove it with "+
			"`shoal ctl member delete name NAME`, and let it join again with an empty data directory. A single "+
			"scheduler needs a second one first", func(p process) bool { return p.encryption.On() && p.encryption.Residue })
	}
	find(api.Waits, "the log of %s may have users' keys in plaintext", `set security.redact-info-log = "on", and restart`,
		func(p process) bool { return p.encryption.On() && !p.Redacts })
}
