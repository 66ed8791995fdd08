package httpapi

import (
	"net/http"

	"github.com/oncelog/oncelog/httpapi/wire"
)

// reportBackup handles POST /backup/reports.
func (s *Server) reportBackup(w http.ResponseWriter, r *http.Request) error {
	report, err := readReport[wire.Report](s, w, r)
	if err != nil {
		return err
	}
	if err := s.cfg.OnBackupReport(report.IsSaved()); err != nil {
		return err
	}
	s.audit(r).Info("nightly backup reported", "saved", report.IsSaved())
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// reportExport handles POST /export/reports.
func (s *Server) reportExport(w http.ResponseWriter, r *http.Request) error {
	report, err := readReport[wire.ExportReport](s, w, r)
	if err != nil {
		return err
	}
	if err := s.cfg.OnExportReport(report.Name, report.IsSaved()); err != nil {
		return err
	}
	s.audit(r).Info("export reported", "name", report.Name, "saved", report.IsSaved())
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// readReport decodes a report. Only this node records it, so the request needs no timeout.
func readReport[T any](s *Server, w http.ResponseWriter, r *http.Request) (report T, _ error) {
	if err := needsContentType(w, r); err != nil {
		return report, err
	}
	return readJSON(s, w, r, wire.DecodeRequest[T])
}
