package metrics

// showLeases reports the leases of clients, as the cluster's health sums them up.
func (t leader) showLeases(show show) {
	leases := t.Health().Leases
	show("shoal_leases", float64(leases.Count))
	show("shoal_leases_overdue_seconds", float64(leases.OverdueSeconds))
}
