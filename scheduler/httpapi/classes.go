package httpapi

import (
	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// Classes returns the class of each HTTP route of a scheduler: who may use it, and whether the audit trail
// records it. A test fails for a route that is missing.
func Classes() audit.Classes {
	classes := audit.Classes{
		"GET /health":  audit.Open,
		"GET /metrics": audit.Open,
		"GET /version": audit.Open,

		"GET /{$}":                       audit.Monitor,
		"GET /dashboard":                 audit.Monitor,
		"GET /dashboard/{$}":             audit.Monitor,
		"GET /dashboard/api/overview":    audit.Monitor,
		"GET /dashboard/api/strip":       audit.Monitor,
		"GET /dashboard/api/region/{id}": audit.Monitor,
		"GET /dashboard/api/locate":      audit.Monitor, // its parameter key needs the right admin
		"GET /dashboard/api/events":      audit.Monitor,
		"GET /dashboard/api/history":     audit.Monitor,
		"GET /dashboard/api/tables":      audit.Monitor,

		"/debug/pprof/":           audit.Admin,
		"/pd/api/v1/debug/pprof/": audit.Admin,
	}
	classes.Add(api.OwnPrefix, ownClasses())
	classes.Add(api.OwnPrefix+"/consumers", consumerClasses())
	classes.Add(api.KeyspacePrefix, keyspaceClasses())
	classes.Add(api.Prefix, clusterClasses(), storeClasses(), regionClasses(), settingClasses(), ruleClasses())
	return classes
}

// ownClasses are those below api.OwnPrefix.
func ownClasses() audit.Classes {
	access, tokens := audit.ChangeOf(api.OwnPrefix+"/access"), audit.ChangeOf(api.OwnPrefix+"/access/tokens")
	return audit.Classes{
		"GET /cluster":      audit.Open,
		"GET /revoked-keys": audit.Open,

		"GET /health":              audit.Monitor,
		"GET /health/security":     audit.Monitor,
		"GET /explain/region/{id}": audit.Monitor,
		"GET /explain/balance":     audit.Monitor,
		"GET /can-stop":            audit.Monitor,
		"GET /gc":                  audit.Monitor,
		"GET /contention":          audit.Monitor,
		"GET /data":                audit.Monitor,
		"GET /fence":               audit.Monitor,

		"GET /access":        audit.Admin,
		"GET /audit":         audit.Admin,
		"GET /gateway":       audit.Admin,
		"GET /access/tokens": audit.Admin,
		"GET /debug/config":  audit.Admin,
		"GET /debug/log":     audit.Admin,
		"GET /debug/stacks":  audit.Admin,
		"GET /history":       audit.Admin, // it has keys
		"GET /explain/key":   audit.Admin,
		"GET /upgrade":       audit.Admin, // it has the grants

		"POST /access/grant":                  access,
		"POST /access/revoke":                 access,
		"POST /access/mode":                   access,
		"POST /access/revoke-key":             access,
		"POST /access/tokens":                 tokens,
		"DELETE /access/tokens/{id}":          tokens,
		"POST /data/forget":                   audit.ChangeOf(api.OwnPrefix + "/data"),
		"POST /data/keyspaces":                audit.ChangeOf(api.OwnPrefix + "/data"),
		"POST /defrag":                        audit.Change,
		"POST /gc/run":                        audit.Change,
		"POST /gc/keep":                       audit.Change,
		"POST /reverts":                       audit.Change,
		"POST /backups/report":                audit.Routine,
		"POST /backups/forget":                audit.Change,
		"POST /backups/restored":              audit.Change,
		"POST /fence":                         audit.Change,
		"POST /fence/report":                  audit.Routine,
		"POST /gc/resume":                     audit.Change,
		"POST /leases/use":                    audit.TeamRoutine,
		"POST /leases/use/{name}":             audit.TeamRoutine,
		"POST /leases/suspend":                audit.Change,
		"POST /leases/resume":                 audit.Change,
		"POST /members/name/{name}/peer-urls": audit.ChangeOf(api.Prefix + "/members"),
		"POST /upgrade/finish":                audit.ChangeOf(api.OwnPrefix + "/cluster"),
	}
}

// consumerClasses are those of consumerRoutes.
func consumerClasses() audit.Classes {
	return audit.Classes{
		"GET ":                         audit.Monitor,
		"GET /of/{name}":               audit.Team,
		"POST /hold":                   audit.WriterRoutine,
		"POST /hold/{name}":            audit.WriterRoutine,
		"DELETE /{consumer}":           audit.WriterChange,
		"DELETE /{consumer}/of/{name}": audit.WriterChange,
	}
}

// keyspaceClasses are those below api.KeyspacePrefix.
func keyspaceClasses() audit.Classes {
	keyspace := audit.ChangeOf(api.KeyspacePrefix + "/{name}")
	return audit.Classes{
		"GET ":                 audit.Monitor,
		"GET /id/{id}":         audit.Monitor,
		"GET /{name}":          audit.Team,
		"POST ":                audit.Change,
		"PUT /{name}/state":    keyspace,
		"PATCH /{name}/config": keyspace,
		"PATCH /{name}/limits": keyspace,
	}
}

// clusterClasses and the following ones are those below api.Prefix.
func clusterClasses() audit.Classes {
	members := audit.ChangeOf(api.Prefix + "/members")
	return audit.Classes{
		"GET /ping":    audit.Open,
		"GET /version": audit.Open,
		"GET /status":  audit.Open,
		"GET /health":  audit.Open,
		"GET /members": audit.Open,
		"GET /leader":  audit.Open,

		"GET /cluster":                 audit.Monitor,
		"GET /cluster/status":          audit.Monitor,
		"GET /replication_mode/status": audit.Monitor,
		"GET /min-resolved-ts":         audit.Monitor,
		"GET /min-resolved-ts/{id}":    audit.Monitor,
		"GET /gc/safepoint":            audit.Monitor,
		"GET /admin/log":               audit.Monitor,

		"POST /leader/resign":            audit.Change,
		"POST /leader/transfer/{name}":   audit.Change,
		"DELETE /members/name/{name}":    members,
		"DELETE /members/id/{id}":        members,
		"DELETE /gc/safepoint/{service}": audit.ChangeOf(api.Prefix + "/gc/safepoint"),
		"POST /admin/log":                audit.ChangeOf(api.Prefix + "/admin/log"),

		"GET /admin/unsafe/remove-failed-stores/show":   audit.Admin,
		"POST /admin/unsafe/remove-failed-stores":       audit.Change,
		"POST /admin/unsafe/remove-failed-stores/abort": audit.Change,
	}
}

func storeClasses() audit.Classes {
	store, limits := audit.ChangeOf(api.Prefix+"/store/{id}"), audit.ChangeOf(api.Prefix+"/stores/limit")
	return audit.Classes{
		"GET /stores":     audit.Open,
		"GET /store/{id}": audit.Open,

		"GET /stores/check":    audit.Monitor,
		"GET /stores/progress": audit.Monitor,
		"GET /stores/limit":    audit.Monitor,
		"GET /labels/stores":   audit.Monitor,
		"GET /labels":          audit.Admin, // a monitor would get them without their keys

		"DELETE /store/{id}":              store,
		"POST /store/{id}/state":          store,
		"POST /store/{id}/label":          store,
		"DELETE /store/{id}/label":        store,
		"POST /store/{id}/weight":         store,
		"POST /store/{id}/limit":          limits,
		"POST /stores/limit":              limits,
		"DELETE /stores/remove-tombstone": audit.Change,
	}
}

func regionClasses() audit.Classes {
	return audit.Classes{
		"GET /regions":                    audit.Monitor,
		"GET /regions/count":              audit.Monitor,
		"GET /regions/key":                audit.Monitor,
		"GET /regions/store/{id}":         audit.Monitor,
		"GET /regions/keyspace/id/{id}":   audit.Monitor,
		"GET /regions/sibling/{id}":       audit.Monitor,
		"GET /regions/check/{kind}":       audit.Monitor,
		"GET /regions/check/hist-keys":    audit.Monitor,
		"GET /regions/check/hist-size":    audit.Monitor,
		"GET /regions/writeflow":          audit.Monitor,
		"GET /regions/readflow":           audit.Monitor,
		"GET /regions/size":               audit.Monitor,
		"GET /regions/keys":               audit.Monitor,
		"GET /regions/confver":            audit.Monitor,
		"GET /regions/version":            audit.Monitor,
		"GET /region/id/{id}":             audit.Monitor,
		"GET /region/id/{id}/labels":      audit.Admin,
		"GET /region/id/{id}/label/{key}": audit.Admin,
		"GET /stats/region":               audit.Monitor,
		"GET /hotspot/regions/write":      audit.Monitor,
		"GET /hotspot/regions/read":       audit.Monitor,
		"GET /hotspot/stores":             audit.Monitor,
		"GET /operators":                  audit.Monitor,
		"GET /operators/records":          audit.Monitor,
		"GET /operators/{id}":             audit.Monitor,

		"GET /hotspot/buckets":     audit.Admin,
		"GET /regions/range-holes": audit.Admin, // its keys are in no named field
		"GET /regions/replicated":  audit.Admin,
		"GET /region/key/{key...}": audit.Admin,

		"POST /operators":                 audit.Change,
		"DELETE /operators":               audit.Change,
		"DELETE /operators/{id}":          audit.Change,
		"POST /regions/scatter":           audit.Change,
		"POST /regions/split":             audit.Change,
		"DELETE /admin/cache/regions":     audit.Change,
		"DELETE /admin/cache/region/{id}": audit.Change,
	}
}

func settingClasses() audit.Classes {
	config, balancers := audit.ChangeOf(api.Prefix+"/config"), audit.ChangeOf(api.Prefix+"/scheduler-config")
	return audit.Classes{
		"GET /config":                         audit.Monitor,
		"GET /config/default":                 audit.Monitor,
		"GET /config/schedule":                audit.Monitor,
		"GET /config/replicate":               audit.Monitor,
		"GET /config/replication-mode":        audit.Monitor,
		"GET /config/cluster-version":         audit.Monitor,
		"GET /schedulers":                     audit.Monitor,
		"GET /schedulers/diagnostic/{name}":   audit.Monitor,
		"GET /scheduler-config":               audit.Monitor,
		"GET /scheduler-config/{name}/list":   audit.Monitor,
		"GET /scheduler-config/{name}/config": audit.Monitor,
		"GET /checker/{name}":                 audit.Monitor,

		"POST /config":                                config,
		"POST /config/schedule":                       config,
		"POST /config/replicate":                      config,
		"POST /config/replication-mode":               config,
		"POST /schedulers":                            balancers,
		"DELETE /schedulers/{name}":                   balancers,
		"POST /schedulers/{name}":                     audit.Change,
		"POST /scheduler-config/{name}/config":        balancers,
		"DELETE /scheduler-config/{name}/delete/{id}": balancers,
		"POST /checker/{name}":                        audit.ChangeOf(api.Prefix + "/checker/{name}"),
	}
}

func ruleClasses() audit.Classes {
	rules, groups := audit.ChangeOf(api.Prefix+"/config/rules"), audit.ChangeOf(api.Prefix+"/config/rule_groups")
	return audit.Classes{
		"GET /config/rules":                    audit.Monitor,
		"GET /config/rules/group/{group}":      audit.Monitor,
		"GET /config/rules/region/{id}":        audit.Monitor,
		"GET /config/rules/region/{id}/detail": audit.Monitor,
		"GET /config/rule/{group}/{id}":        audit.Monitor,
		"GET /config/rule_group/{id}":          audit.Monitor,
		"GET /config/rule_groups":              audit.Monitor,
		"GET /config/placement-rule":           audit.Monitor,
		"GET /config/placement-rule/{group}":   audit.Monitor,

		"GET /config/rules/key/{key}":        audit.Admin,
		"GET /config/region-label/rules":     audit.Admin,
		"GET /config/region-label/rules/ids": audit.Admin,
		"GET /config/region-label/rule/{id}": audit.Admin,

		"POST /config/rules":                    rules,
		"POST /config/rules/batch":              rules,
		"POST /config/rule":                     rules,
		"DELETE /config/rule/{group}/{id}":      rules,
		"POST /config/placement-rule":           rules,
		"POST /config/placement-rule/{group}":   rules,
		"DELETE /config/placement-rule/{group}": rules,
		"POST /config/rule_group":               groups,
		"DELETE /config/rule_group/{id}":        groups,
		"PATCH /config/region-label/rules":      audit.Change,
		"POST /config/region-label/rule":        audit.Change,
		"DELETE /config/region-label/rule/{id}": audit.Change,
	}
}
