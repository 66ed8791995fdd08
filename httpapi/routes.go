package httpapi

import "github.com/oncelog/oncelog/httpapi/access"

// route is one row of the table of routes.
type route struct {
	// pattern has the methods, separated by commas, and a path for [http.ServeMux]. GET includes HEAD.
	pattern string
	// needs and topics decide who may send the request. [Server.authorize] and [Server.checkScope] enforce them.
	needs  need
	topics scope
	// summary describes the route in GET /.
	summary string
	// action names the route's change in GET /audit, or is "". See [call.audit].
	action string
	handle handler
}

// section is a group of routes under a heading of GET /.
type section struct {
	heading string
	routes  []route
}

// routes returns the table of all routes. openapi.json describes them for programs, and a test compares the two.
//
//nolint:funlen // It's one table.
func (s *Server) routes() []section {
	var (
		anybody = need{}
		signed  = need{signature: true}
		publish = right(access.Publish)
		read    = right(access.Read)
		consume = right(access.Consume)
		define  = right(access.Define)
		admin   = right(access.Admin)
		tokens  = need{rights: admin.rights, always: true}
		otlp    = need{rights: publish.rights, protocol: protocolOTLP}
		elastic = need{rights: publish.rights, protocol: protocolElasticsearch}
	)
	return []section{
		{"Events", []route{
			{"POST /publish", publish, eventTopics, "store one event", "", s.publish},
			{"POST /publish/batch", publish, eventTopics, "store an array or lines of events", "", s.publishBatch},
			{"POST /inbox/{name}", signed, noTopics, "store a webhook", "", s.webhook},
			{"GET /events", read, eventTopics, "read, filter and search events", "", s.events},
			{"GET /events/{id}", read, eventTopics, "read the event at a position", "", s.event},
			{"GET /aggregate", read, eventTopics, "count and sum, by field and by time", "", s.timed(s.aggregate)},
			{"GET /topics", read, eventTopics, "count the events of each topic", "", answers(s, s.topics)},
			{"GET /stats", read, allTopics, "count all events and duplicates", "", answers(s, s.stats)},
		}},
		{`Meters, which keep totals ready and enforce an event's "limits"`, []route{
			{"GET /meters", read, meterTopics, "list them", "", answers(s, s.listMeters)},
			{"GET /meters/{name}", read, meterTopics, "show one", "", answers(s, s.meter)},
			{"PUT /meters/{name}", define, allTopics, "create one", "meter created", withDryRun(s, s.createMeter, s.previewMeter)},
			{"PATCH /meters/{name}", admin, allTopics, "change or protect it", "meter changed", withDryRun(s, s.changeMeter, s.previewChange)},
			{"DELETE /meters/{name}", admin, allTopics, "remove it", "meter removed", answers(s, s.removeMeter)},
			{"GET /meters/{name}/totals", read, meterTopics, "read its rows", "", s.timed(s.meterTotals)},
			{"DELETE /meters/{name}/totals", admin, allTopics, "forget some rows", "rows of a meter forgotten", answers(s, s.forgetRows)},
			{"PUT /meters/{name}/keep", admin, allTopics, "set how long it keeps its rows", "keep of a meter set", takes(s, s.setMeterKeep, noParameters)},
			{"PUT /meters/{name}/thresholds", admin, allTopics, "store notices at thresholds", "thresholds of a meter set", takes(s, s.setThresholds)},
			{"DELETE /meters/{name}/thresholds", admin, allTopics, "remove its thresholds", "thresholds of a meter removed", answers(s, s.removeThresholds, noParameters)},
			{"GET /meters/{name}/statement", read, meterTopics, "read a month of a balance", "", s.timed(s.meterStatement)},
			{"GET /meters/{name}/history", read, meterTopics, "explain one customer's balance", "", s.timed(s.meterHistory)},
			{"POST /holds", publish, eventTopics, "reserve an event's amount", "", s.hold},
			{"DELETE /holds", publish, topicParameter, "release it", "", answers(s, s.release)},
			{"POST /holds/batch", publish, eventTopics, "reserve for several events", "", s.holdBatch},
			{"POST /refunds", publish, ownCheck, "take back what an event has charged", "event refunded", takes(s, s.refund, s.checkRefunds)},
			{"POST /refunds/batch", publish, ownCheck, "refund several events", "event refunded", takes(s, s.refundBatch, s.checkRefunds)},
		}},
		{"Logs from shippers", []route{
			{"POST /v1/logs", otlp, eventTopics, "OpenTelemetry's protocol", "", s.exportLogs},
			{"POST,PUT /_bulk", elastic, eventTopics, "Elasticsearch's bulk API", "", s.bulk},
			{"POST,PUT /elasticsearch/_bulk", elastic, eventTopics, "the same, below a prefix", "", s.bulk},
			{"POST,PUT /elasticsearch/{index}/_bulk", elastic, eventTopics, "the same, with a default topic", "", s.bulk},
			{"GET /elasticsearch", elastic, noTopics, "Elasticsearch's version", "", s.elasticsearch},
			{"GET,POST,PUT /elasticsearch/{api...}", elastic, noTopics, "what else shippers ask first", "", s.elasticsearch},
		}},
		{"Consumers, which share events between workers", []route{
			{"GET /consumers", right(access.Consume, access.Read), ownCheck, "list them", "", answers(s, s.consumers)},
			{"GET /consumers/{name}", consume, consumerTopics, "show one", "", answers(s, s.consumer)},
			{"PUT /consumers/{name}", right(access.Consume, access.Define), ownCheck, "create or change one", "consumer made or changed", takes(s, s.putConsumer, validConsumerName)},
			{"DELETE /consumers/{name}", consume, consumerTopics, "remove it", "consumer removed", answers(s, s.removeConsumer)},
			{"POST /consumers/{name}/claim", consume, consumerTopics, "get events to process", "", s.claim},
			{"POST /consumers/{name}/ack", consume, consumerTopics, "report which ones are done", "", takes(s, s.ack)},
			{"POST /consumers/{name}/seek", consume, consumerTopics, "move to another position", "consumer moved", takes(s, s.seekConsumer)},
			{"POST /consumers/{name}/pause", consume, consumerTopics, "stop delivering events", "consumer paused", answers(s, s.setPaused(true))},
			{"POST /consumers/{name}/resume", consume, consumerTopics, "continue after a pause", "consumer resumed", answers(s, s.setPaused(false))},
			{"GET /consumers/{name}/events/{id}", right(access.Consume, access.Read), consumerTopics, "show what it has done with an event", "", answers(s, s.job)},
			{"GET /consumers/{name}/dead", consume, consumerTopics, "list its dead letters", "", s.deadLetters},
			{"DELETE /consumers/{name}/dead", consume, consumerTopics, "remove them all", "dead letters removed", answers(s, s.removeDeadLetters)},
			{"POST /consumers/{name}/dead/retry", consume, consumerTopics, "give them back to the workers", "dead letters retried", takes(s, s.retryDeadLetters)},
			{"DELETE /consumers/{name}/dead/{id}", consume, consumerTopics, "remove one of them", "", answers(s, s.removeDeadLetter)},
		}},
		{"Retention, schemas and erasures", []route{
			{"GET /retention", define, allTopics, "list the rules that remove old events", "", answers(s, s.retention)},
			// Even a longer rule needs admin, because a check that it's longer would race with other changes.
			{"PUT /retention", admin, allTopics, "set a rule", "retention set", takes(s, s.setRetention)},
			{"DELETE /retention", admin, allTopics, "remove a rule", "retention removed", answers(s, s.removeRetention)},
			{"GET /retention/cutoff", define, allTopics, "the first event that an age would keep", "", answers(s, s.retentionCutoff)},
			{"GET /retention/keys", publish, topicParameter, "when a topic's keys can expire", "", answers(s, s.keepKeys)},
			{"GET /retention/future", define, allTopics, "the topics with events dated far ahead", "", answers(s, s.futureDates)},
			{"GET /schemas", define, allTopics, "show which payloads topics accept", "", answers(s, s.schemas)},
			{"PUT /schemas", define, allTopics, "set a schema", "schema set", s.setSchema},
			{"DELETE /schemas", admin, allTopics, "remove a schema", "schema removed", answers(s, s.removeSchema)},
			{"GET /erasures", admin, allTopics, "list the latest erasures", "", answers(s, s.erasures, noParameters)},
			{"POST /erasures", admin, allTopics, "erase events from all nodes' files", "events erased", takes(s, s.erase, noParameters, needsContentType)},
			{"GET /erasures/position", admin, allTopics, "the position of an erased event", "", answers(s, s.erasedPosition)},
		}},
		{"Operations", []route{
			{"GET /livez", anybody, noTopics, "check that the node is running", "", s.livez},
			{"GET /healthz", anybody, noTopics, "the same, under its older name", "", s.livez},
			{"GET /readyz", anybody, noTopics, "check that the node can serve", "", s.readyz},
			{"GET /metrics", read, allTopics, "metrics for Prometheus", "", s.metrics},
			{"GET /cluster", read, allTopics, "show the nodes and the leader", "", s.cluster},
			{"POST /cluster/transfer-leadership", admin, allTopics, "make another node the leader", "leadership transferred", takes(s, s.transferLeadership)},
			{"POST /cluster/leave", admin, allTopics, "remove a node permanently", "node removed", takes(s, s.leave, needsContentType)},
			{"POST /cluster/unfence", admin, allTopics, "let a fenced log continue", "fence lifted", takes(s, s.unfence, needsContentType)},
			{"POST /cluster/dismiss", admin, allTopics, "stop reporting lost changes", "lost changes dismissed", takes(s, s.dismiss, needsContentType)},
			{"GET /backup", admin, allTopics, "download a backup", "", s.backup},
			{"POST /backup/reports", admin, allTopics, "report a nightly backup", "", s.reportBackup},
			// An export's token can only read, and often only some topics.
			{"POST /export/reports", read, noTopics, "report a run of an export", "", s.reportExport},
			{"GET /audit", admin, allTopics, "show who has changed what", "", answers(s, s.listChanges, noParameters)},
			{"GET /tokens", tokens, allTopics, "list the tokens", "", answers(s, s.listTokens)},
			{"POST /tokens", tokens, allTopics, "create one", "token created", s.createToken},
			{"DELETE /tokens/{id}", tokens, allTopics, "revoke one", "token revoked", answers(s, s.revokeToken)},
		}},
		{"Nodes for tests", []route{
			{"GET /test/clock", admin, allTopics, "show the test clock", "", s.showClock},
			{"POST /test/clock", admin, allTopics, "let time pass", "", s.advanceClock},
			{"POST /test/lose-next-reply", admin, allTopics, "lose the next reply to a publisher", "", s.loseNextReply},
		}},
		{"About this API", []route{
			{"GET /", anybody, noTopics, "this text, or the web page", "", s.home},
			{"GET /ui/{file}", anybody, noTopics, "the web page's files", "", s.uiFile},
			{"GET /session", anybody, noTopics, "show what your token may do", "", s.showSession},
			{"POST /session", anybody, noTopics, "sign a browser in", "", s.createSession},
			{"DELETE /session", anybody, noTopics, "sign it out", "", s.deleteSession},
			{"GET /openapi.json", anybody, noTopics, "all of this in detail", "", s.openAPI},
		}},
	}
}
