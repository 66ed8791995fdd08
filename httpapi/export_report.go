package httpapi

import (
	"net/http"

	"github.com/oncelog/oncelog/httpapi/wire"
)

// reportExport handles POST /export/reports.
func (s *Server) reportExport(w http.ResponseWriter, r *http.Request) error {
	if err := requireContentType(r); err != nil {
		return err
	}
	report, err := readJSON(s, w, r, (*wire.Decoder).ExportReport)
	if err != nil {
		return err
	}
	if err := s.cfg.OnExportReport(report.Name, report.Saved); err != nil {
		return err
	}
	s.audit(r).Info("export reported", "name", report.Name, "saved", report.Saved)
	w.WriteHeader(http.StatusNoContent)
	return nil
}
