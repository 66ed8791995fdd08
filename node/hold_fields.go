package node

import "github.com/oncelog/oncelog/raftfsm/query"

// NeededFields returns the fields of a payload that a meter needs. The API adds them to each grant.
func (s service) NeededFields(meter string) []string {
	meters := s.meters.Store.Meters()
	for i := range meters {
		if meters[i].Name == meter {
			return query.NeededFields(&meters[i].Meter.Meter)
		}
	}
	return nil
}
