package bulk

import (
	"net/http"
	"slices"
	"strings"
)

// What oncelog reports about itself. Shippers choose their requests by the version: from 8 on, they
// send no document types. The health is always green, because the bulk request shows whether a
// majority is available.
const (
	about = `{"name":"oncelog","cluster_name":"oncelog","cluster_uuid":"oncelog","version":{"number":"8.19.0",` +
		`"build_flavor":"default","minimum_wire_compatibility_version":"7.17.0",` +
		`"minimum_index_compatibility_version":"7.0.0"},` +
		`"tagline":"You Know, for Search"}`
	health       = `{"cluster_name":"oncelog","status":"green","timed_out":false}`
	healthTable  = `[{"cluster":"oncelog","status":"green"}]`
	license      = `{"uid":"oncelog","type":"basic","mode":"basic","status":"active"}`
	features     = `{"license":` + license + `,"features":{"ilm":{"available":true,"enabled":true}}}`
	acknowledged = `{"acknowledged":true}`
)

var (
	// setups are the APIs that shippers use to prepare Elasticsearch.
	setups = []string{
		"_template", "_index_template", "_component_template", "_data_stream",
		"_ilm", "_ingest", "_alias", "_aliases", "_mapping", "_settings",
	}
	searches = []string{"_search", "_msearch", "_async_search", "_count", "_mget", "_query", "_sql", "_eql"}
)

// Answer returns the JSON response to any request except a bulk request. path is the part after
// /elasticsearch/. No request changes anything: whatever a shipper wants to set up exists already.
func Answer(method, path string) (status int, body []byte) {
	isRead := method == http.MethodGet || method == http.MethodHead
	if answer := reads[path]; isRead && answer != "" {
		return http.StatusOK, []byte(answer)
	}
	// api is the first segment that isn't the name of an index.
	segments, api := strings.Split(path, "/"), ""
	if i := slices.IndexFunc(segments, func(s string) bool { return strings.HasPrefix(s, "_") }); i >= 0 {
		api = segments[i]
	}
	isIndex := api == "" && len(segments) == 1
	switch {
	case slices.Contains(searches, api), api == "_doc" && isRead:
		return failure(http.StatusBadRequest,
			"oncelog can't run Elasticsearch's searches; read events with GET /events")
	case (slices.Contains(setups, api) || isIndex) && isRead:
		return http.StatusOK, []byte("{}")
	// Any other write may contain a document, which must not be confirmed without being stored.
	case slices.Contains(setups, api), isIndex && method == http.MethodPut:
		return http.StatusOK, []byte(acknowledged)
	}
	return failure(http.StatusNotFound, "oncelog doesn't have this API of Elasticsearch; "+
		"send logs to /elasticsearch/_bulk, and read them with GET /events")
}

var reads = map[string]string{
	"": about, "_cluster/health": health, "_cat/health": healthTable,
	"_license": `{"license":` + license + `}`, "_xpack/license": `{"license":` + license + `}`, "_xpack": features,
}

func failure(status int, reason string) (int, []byte) { return status, Error(status, reason) }
