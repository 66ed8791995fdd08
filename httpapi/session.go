package httpapi

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// showSession handles GET /session. It tells the sender what it may do, so that the web page offers
// nothing that would be rejected. Having no token isn't an error here.
func (s *Server) showSession(w http.ResponseWriter, r *http.Request) error {
	if _, err := accept(r.Header, mediaJSON); err != nil {
		return err
	}
	may, err := s.permissionsOf(r)
	if err != nil {
		return err
	}
	return s.writeResult(w, http.StatusOK, may)
}

func (s *Server) permissionsOf(r *http.Request) (wire.Permissions, error) {
	a := &s.cfg.Access
	if a.IsRoot == nil {
		return wire.Permissions{Can: rightsOf(access.NewRoot(r.Context()))}, nil
	}
	g, err := s.identify(r)
	switch {
	case err == nil:
		return wire.Permissions{Name: g.Name, Can: rightsOf(g), Topics: g.Allowed()}, nil
	case errors.Is(err, errTokenUnchecked):
		return wire.Permissions{}, err
	case a.needsToken():
		return wire.Permissions{}, nil
	}
	return wire.Permissions{Can: rightsOf(access.NewRoot(r.Context()))}, nil
}

// rightsOf returns a token's rights, and those that they include.
func rightsOf(g *access.Grant) []access.Right {
	return slices.DeleteFunc(slices.Clone(access.Rights), func(right access.Right) bool {
		// An admin's client may have been generated before define existed, and reject it as unknown.
		if right == access.Define {
			return !slices.Contains(g.Can, right)
		}
		return !g.May(right)
	})
}

const (
	// sessionCookie contains the id of a token instead of the token, because browsers send cookies
	// to all ports of a host. The prefix makes browsers reject the cookie if it comes from another
	// host or over plain HTTP.
	sessionCookie = "__Host-oncelog"
	// sessionLifetime is how long a browser can go without asking for the token again.
	sessionLifetime = 12 * time.Hour
	rootSession     = "root"
)

// createSession handles POST /session. It gives a browser a cookie in exchange for a token. All
// nodes accept the cookie, and none stores it.
func (s *Server) createSession(w http.ResponseWriter, r *http.Request) error {
	a := &s.cfg.Access
	if a.SessionKeys == nil {
		return oncelog.ErrNotFound
	}
	if tokenOf(r) == "" {
		return errNoToken
	}
	g, err := s.identify(r)
	if err != nil {
		return err
	}
	id := g.ID
	if g.IsRoot() {
		id = rootSession
	}
	session := id + "." + strconv.FormatInt(time.Now().Add(sessionLifetime).Unix(), 10)
	setSession(w, session+"."+signature(a.SessionKeys()[0], session), int(sessionLifetime.Seconds()))
	return nil
}

// deleteSession handles DELETE /session.
func (s *Server) deleteSession(w http.ResponseWriter, _ *http.Request) error {
	setSession(w, "", -1)
	return nil
}

func setSession(w http.ResponseWriter, value string, seconds int) {
	http.SetCookie(w, &http.Cookie{
		Name: sessionCookie, Value: value, Path: "/", MaxAge: seconds,
		Secure: true, HttpOnly: true, SameSite: http.SameSiteStrictMode,
	})
	w.WriteHeader(http.StatusNoContent)
}

// signature returns the proof that a node created a session.
func signature(key []byte, session string) string {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(session))
	return base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

// session returns the grant of the token that a browser used to start its session. It fails
// if there is no session, the session has ended, or the token is no longer valid.
func (a *Access) session(r *http.Request) (*access.Grant, error) {
	cookie, err := r.Cookie(sessionCookie)
	if err != nil || a.SessionKeys == nil {
		return nil, errNoToken
	}
	end := strings.LastIndexByte(cookie.Value, '.')
	if end < 0 {
		return nil, errNoToken
	}
	session, given := cookie.Value[:end], cookie.Value[end+1:]
	accepted := a.Accepted() // before the check, as in grant
	valid := slices.ContainsFunc(a.SessionKeys(), func(key []byte) bool {
		return hmac.Equal([]byte(given), []byte(signature(key, session)))
	})
	id, expiry, _ := strings.Cut(session, ".")
	second, err := strconv.ParseInt(expiry, 10, 64)
	switch {
	case !valid || err != nil || time.Now().Unix() >= second:
		return nil, errNoToken
	case id == rootSession:
		return access.NewRoot(accepted), nil
	}
	if g := a.Tokens.GrantOf(id); g != nil {
		return g, nil
	}
	return nil, errUnknownToken
}
