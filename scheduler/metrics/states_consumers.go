package metrics

// showConsumers reports the lag and the hold of each consumer.
func (t leader) showConsumers(show show) {
	for _, c := range t.Consumers() {
		show("shoal_consumer_lag_seconds", float64(c.LagSeconds), c.Keyspace, c.Name)
		show("shoal_consumer_hold_seconds", float64(c.HoldSeconds), c.Keyspace, c.Name)
	}
}
