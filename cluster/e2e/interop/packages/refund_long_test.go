//go:build long

package packages

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
)

// chargeOnce stores the charge r1 in a new meter, and returns the meter's topic for refunds.
func (s *scene) chargeOnce() (to string) {
	to = s.name + ".refund"
	s.log.call("create_meter", s.name, with{"topics": []string{s.name, to}, "sum": "usd"}).ok()
	s.log.call("publish", s.name, obj{"usd": "0.3333333333333333333333333333333"}, with{"event_id": "r1"}).stores()
	return to
}

func TestRefunds(t *testing.T) {
	each(t, func(s *scene) {
		to := s.chargeOnce()
		const receipt = `{"status":%q,"topic":%q,"amounts":{%q:"0.3333333333333333333333333333333"},"warnings":[]}`
		s.log.call("refund", s.name, "r1", with{"to": to, "dry_run": true}).returns(text(receipt, "refundable", to, s.name))
		for _, status := range []string{"stored", "duplicate"} {
			s.log.call("refund", s.name, "r1", with{"to": to}).returns(text(receipt, status, to, s.name))
		}
		s.log.call("meter_totals", s.name).returns(`{"rows":[{"count":2,"sum":{"usd":"0"}}]}`)

		s.log.call("refund", s.name, "r2", with{"to": to}).fails("Invalid", "event_id").has(`{"problem":{"code":"not_found"}}`)
		s.log.call("publish", s.name, obj{"usd": 5}, with{"event_id": "r2"}).stores()
		s.log.call("publish", s.name, obj{"usd": -2}, with{"event_id": "r2/cancel"}).stores()
		s.log.call("refund", s.name, "r2", with{"to": to}).
			returns(`{"status":"duplicate","event_id":"r2/cancel","warnings":[{"code":"refund_differs"}]}`)

		other := s.name + "-quota"
		s.log.call("create_meter", other, with{"topics": s.name, "sum": "usd", "grants": s.name + ".grant"}).ok()
		s.log.call("publish", s.name, obj{"usd": 5}, with{"event_id": "r3"}).stores()
		s.log.call("refund", s.name, "r3", with{"to": to}).returns(text(`{"still_charged":[%q],"warnings":[]}`, other))
	})
}

// The shared cluster has no room for a second meter in each scene.
func TestABalanceOnlyKeepsAChargeIfTheCallerNamesTheTopic(t *testing.T) {
	t.Parallel()
	n := ownNodes(t, cluster.Options{Nodes: 1})
	for _, d := range drivers {
		t.Run(d.name, func(t *testing.T) {
			s := newScene(t, d, n)
			log := s.driver.call("client", obj{}, with{"targets": n.Targets(), "timeout": patience.Seconds() / 2}).object()
			log.call("create_meter", s.name+"-quota", with{"topics": []string{s.name, "refund"}, "sum": "usd"}).ok()
			log.call("publish", s.name, obj{"usd": 5}, with{"event_id": s.name + "/1"}).stores()
			log.call("refund", s.name, s.name+"/1").stores().has(`{"topic":"refund"}`)

			wallet := s.name + "-wallet"
			log.call("create_meter", wallet, with{"topics": s.name, "sum": "usd", "grants": s.name + ".grant"}).ok()
			log.call("publish", s.name, obj{"usd": 5}, with{"event_id": s.name + "/2"}).stores()
			log.call("refund", s.name, s.name+"/2").fails("Invalid", wallet)
			log.call("refund", s.name, s.name+"/2", with{"to": "refund"}).stores().has(text(`{"still_charged":[%q]}`, wallet))
			require.NoError(t, n.log.RemoveMeter(t.Context(), s.name+"-quota"))
		})
	}
}
