package status

import "github.com/shoal-kv/shoal/audit"

// Classes has the class of each route: who may use it, and whether the audit trail records it. A test fails
// for a route that is missing.
func Classes() audit.Classes {
	return audit.Classes{
		"GET /metrics": audit.Open,

		"GET /status":      audit.Monitor,
		"GET /ready":       audit.Monitor,
		"GET /config":      audit.Monitor,
		"GET /region/{id}": audit.Monitor,
		"GET /differences": audit.Monitor,
		"GET /usage":       audit.Monitor,
		"GET /log-level":   audit.Monitor,

		"GET /audit":             audit.Admin,
		"GET /recover":           audit.Admin,
		"GET /recover/scheduler": audit.Admin,
		"GET /debug/log":         audit.Admin,
		"GET /debug/stacks":      audit.Admin,
		"/debug/pprof/":          audit.Admin,

		"POST /config":                        audit.ChangeOf("/config"),
		"PUT /log-level":                      audit.ChangeOf("/log-level"),
		"POST /compact":                       audit.Change,
		"POST /recover":                       audit.Change,
		"POST /region/{id}/rebuild":           audit.Change,
		"POST /region/{id}/merge":             audit.Change,
		"POST /region/{id}/consistency-check": audit.Routine,
	}
}
