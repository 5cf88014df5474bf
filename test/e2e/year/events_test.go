//go:build e2e

package year

// event is a fault or a task of the administrator. It begins with a cluster that is well, and leaves three
// schedulers and at least four stores running, so that events can have any order.
type event struct {
	name string
	run  func(*year)
	// outage is set if no majority lives for a part of the event. Clients may then wait for any time.
	outage bool
}

var upgrade = event{name: "upgrade", run: (*year).upgrade}

var events = []event{
	{name: "kill-store", run: func(y *year) { y.crash(silentStore, y.pick(y.stores)) }},
	{name: "kill-scheduler", run: func(y *year) { y.crash(silentScheduler, y.leader()) }},
	{name: "freeze-store", run: func(y *year) { y.freeze(silentStore, y.pick(y.stores)) }},
	{name: "freeze-scheduler", run: func(y *year) { y.freeze(silentScheduler, y.leader()) }},
	{name: "cut-store", run: func(y *year) { y.partition(silentStore, y.pick(y.stores)) }},
	{name: "cut-store-from-stores", run: func(y *year) { y.partition(cutOffStore, y.pick(y.stores), y.stores...) }},
	{name: "cut-store-from-schedulers", run: func(y *year) { y.partition(silentStore, y.pick(y.stores), y.schedulers...) }},
	{name: "cut-scheduler", run: func(y *year) { y.partition(silentScheduler, y.leader()) }},
	{name: "cut-scheduler-from-stores", run: (*year).cutSchedulerFromStores},
	{name: "long-cut-from-schedulers", run: (*year).longCutFromSchedulers},
	{name: "silent-first-scheduler", run: (*year).silentFirstScheduler},
	{name: "machine-dies", run: (*year).machineDies},
	{name: "long-absence", run: (*year).longAbsence},
	{name: "lost-disk", run: (*year).lostDisk},
	{name: "blackout", run: (*year).blackout, outage: true},
	{name: "lose-everything", run: (*year).loseEverything, outage: true},

	{name: "idle", run: (*year).idle},
	{name: "add-store", run: (*year).growByAStore},
	{name: "remove-store", run: (*year).removeStore},
	{name: "replace-scheduler", run: func(y *year) { y.replaceSchedulers(y.schedulers[0]) }},
	{name: "replace-all-schedulers", run: func(y *year) { y.replaceSchedulers(y.schedulers...) }},
	{name: "removed-scheduler-returns", run: (*year).removedSchedulerReturns},
	{name: "replace-master-key", run: (*year).replaceMasterKey},
	{name: "renew-certificates", run: (*year).renewCertificates},
	{name: "replace-authority", run: (*year).replaceAuthority},
	{name: "delete-keyspace", run: (*year).replaceKeyspace},
	{name: "quota", run: (*year).reachQuota},
	{name: "orderly-stop", run: (*year).orderlyStop, outage: true},
}
