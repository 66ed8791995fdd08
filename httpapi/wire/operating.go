package wire

import (
	"errors"
	"regexp"

	"github.com/oncelog/oncelog"
)

// Transfer is the request to transfer leadership. If To is "", any node can become the leader.
type Transfer struct {
	To string `json:"to,omitzero"`
}

// Transferred is the response to a [Transfer].
type Transferred struct {
	Leader string `json:"leader"`
}

// Leave is the request to remove a node permanently from the cluster.
type Leave struct {
	// Node is the node's name or id.
	Node string `json:"node"`
	// Force also removes a dead node.
	Force bool `json:"force"`
}

func (l *Leave) check(f *errorList) {
	f.check(l.Node != "", "/node", "must be the name or the id of a node")
}

// Unfence is the request to let a fenced log continue.
type Unfence struct {
	Force bool `json:"force"`
}

// Dismiss is the request to dismiss the lost changes with these ids.
type Dismiss struct {
	Changes []string `json:"changes"`
}

func (d *Dismiss) check(f *errorList) {
	f.check(len(d.Changes) > 0, "/changes", "must list ids from lost_changes in GET /cluster")
}

// Dismissed is the response to a [Dismiss].
type Dismissed struct {
	Left []oncelog.LostChange `json:"lost_changes"`
}

// Report is the outcome of a nightly backup, or of one run of an export.
type Report struct {
	Outcome string `json:"outcome"`
}

// ReportOf returns the report of a success or a failure.
func ReportOf(saved bool) Report {
	if saved {
		return Report{"saved"}
	}
	return Report{"failed"}
}

// IsSaved reports whether the outcome is a success.
func (r Report) IsSaved() bool { return r == ReportOf(true) }

func (r *Report) check(f *errorList) {
	f.check(*r == ReportOf(r.IsSaved()), "/outcome", `must be "saved" or "failed"`)
}

// ExportReport is the [Report] of the export with a name.
type ExportReport struct {
	Name string `json:"name"`
	Report
}

func (r *ExportReport) check(f *errorList) {
	if err := CheckExportName(r.Name); err != nil {
		f.addAt("/name", err.Error())
	}
	r.Report.check(f)
}

var exportName = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)

// CheckExportName returns an error if name isn't valid in an [ExportReport].
func CheckExportName(name string) error {
	if !exportName.MatchString(name) {
		return errors.New("must have 1 to 64 letters, digits and characters of ._-")
	}
	return nil
}

// LostReply is the request to lose the next reply for a topic, or with "" for any topic.
type LostReply struct {
	Topic string `json:"topic"`
}
