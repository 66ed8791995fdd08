package httpapi

import (
	"net/http"

	"github.com/oncelog/oncelog/httpapi/wire"
)

// reportBackup handles POST /backup/reports. It requires the content type for the same reason as
// leave.
func (s *Server) reportBackup(w http.ResponseWriter, r *http.Request) error {
	if isBlank(r.Header["Content-Type"]) {
		return newProblem(http.StatusUnsupportedMediaType, codeMediaType, "the content type is required: %s", mediaJSON)
	}
	saved, err := readJSON(s, w, r, (*wire.Decoder).BackupReport)
	if err != nil {
		return err
	}
	if err := s.cfg.OnBackupReport(saved); err != nil {
		return err
	}
	s.audit(r).Info("nightly backup reported", "saved", saved)
	w.WriteHeader(http.StatusNoContent)
	return nil
}
