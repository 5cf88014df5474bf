package audit

// The actions of a scheduler whose start changes its group. Their records have no caller.
const (
	Recover = "scheduler recover"
	Force   = "scheduler --force-new-cluster"
	Join    = "scheduler --join"
)

// Start records a change that the start of this process makes. It calls change between the two lines of the
// record, unless the change must be refused.
func (t *Trail) Start(action string, change func() error) error {
	record := Record{Action: action}
	if err := t.begin(&record); err != nil {
		return err
	}
	if err := change(); err != nil {
		t.end(&record, Failed, err.Error())
		return err
	}
	t.end(&record, Applied, "")
	return nil
}
