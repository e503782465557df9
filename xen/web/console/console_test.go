package console

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"regexp"
	"strings"
	"testing"
)

// request calls the handler, with headers as pairs of name and value.
func request(method, target string, headers ...string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(method, target, nil), httptest.NewRecorder()
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	Handler().ServeHTTP(w, r)
	return w
}

func allFiles(t *testing.T) map[string]file {
	t.Helper()
	all, err := files()
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestStatusAndPolicy(t *testing.T) {
	for _, c := range []struct {
		method, target string
		status         int
	}{
		{"GET", "/", 200}, {"HEAD", "/main.js", 200}, {"POST", "/", 405},
		{"GET", "/third_party/xterm/xterm.mjs", 200}, {"GET", "/third_party/novnc/LICENSE.txt", 200}, {"GET", "/third_party/", 404},
		{"GET", "/css/", 404}, {"GET", "/web/index.html", 404}, {"GET", "/../console.go", 404},
	} {
		w := request(c.method, c.target)
		if policy := w.Header().Get("Content-Security-Policy"); w.Code != c.status || !strings.HasPrefix(policy, "default-src 'self';") {
			t.Errorf("%s %s: status %d and policy %q, want status %d", c.method, c.target, w.Code, policy, c.status)
		}
	}
}

func TestCompression(t *testing.T) {
	plain := request("GET", "/main.js").Body.Bytes()
	for accepted, want := range map[string]bool{"gzip": true, "br, GZIP;q=0.5": true, "gzip; q=0": false, "br": false, "": false} {
		w := request("GET", "/main.js", "Accept-Encoding", accepted)
		body, compressed := w.Body.Bytes(), w.Header().Get("Content-Encoding") == "gzip"
		if compressed {
			reader, err := gzip.NewReader(w.Body)
			if err != nil {
				t.Fatal(err)
			}
			if body, err = io.ReadAll(reader); err != nil {
				t.Fatal(err)
			}
		}
		if compressed != want || !bytes.Equal(body, plain) {
			t.Errorf("Accept-Encoding %q: compressed %t, want %t; %d bytes, want %d", accepted, compressed, want, len(body), len(plain))
		}
	}
}

func TestRevalidation(t *testing.T) {
	etag := request("GET", "/main.js").Header().Get("ETag")
	if w := request("GET", "/main.js", "If-None-Match", etag); w.Code != http.StatusNotModified {
		t.Errorf("the same file: status %d", w.Code)
	}
	if w := request("GET", "/index.html", "If-None-Match", etag); w.Code != http.StatusOK {
		t.Errorf("another file: status %d", w.Code)
	}
	if w := request("GET", "/main.js", "If-None-Match", etag, "Accept-Encoding", "gzip"); w.Code != http.StatusOK {
		t.Errorf("another encoding: status %d", w.Code)
	}
}

// Each file is loaded by the first page, or on demand. There is no build step that would notice a missing or an unused one.
func TestFirstPageIsCompleteAndSmall(t *testing.T) {
	all, reference := allFiles(t), regexp.MustCompile(`(?:href=|src=|from )"([./][^"]+)"`)
	loaded, plain, gzipped := map[string]bool{}, 0, 0
	var load func(name string)
	load = func(name string) {
		f, exists := all[name]
		if !exists || strings.HasPrefix(f.contentType, "text/plain") {
			t.Errorf("%s is needed, but is missing or has no content type", name)
		}
		if loaded[name] {
			return
		}
		loaded[name], plain, gzipped = true, plain+len(f.plain), gzipped+len(f.gzipped)
		for _, match := range reference.FindAllSubmatch(f.plain, -1) {
			load(path.Join(path.Dir(name), string(match[1])))
		}
	}
	load("/index.html")
	t.Logf("%d files, %d KB, %d KB with gzip", len(loaded), plain/1000, gzipped/1000)
	if plain >= 300_000 {
		t.Errorf("the first page has %d bytes without compression; the limit is 300 KB", plain)
	}

	reference = regexp.MustCompile(`(?:href=|src=|from |(?:await|=>) import\()"(\.[^"]+|/[\w.]+|/css/[^"]+)"`) // not the libraries
	clear(loaded)
	load("/setup.html")
	load("/index.html")
	for name := range all {
		if !loaded[name] && name != "/" && path.Dir(name) != "/icons" {
			t.Errorf("nothing loads %s", name)
		}
	}
}

// A browser without Trusted Types does not enforce the first of these rules.
func TestNoMarkupFromStringsAndNothingFromElsewhere(t *testing.T) {
	forbidden := regexp.MustCompile(`innerHTML|outerHTML|insertAdjacentHTML|document\.write|DOMParser|\beval\(|new Function|https?://\w|@import`)
	for name, f := range allFiles(t) {
		if found := forbidden.Find(bytes.ReplaceAll(f.plain, []byte("http://www.w3.org/2000/svg"), nil)); found != nil {
			t.Errorf("%s has %q", name, found)
		}
	}
}

// Hospitals run Holdfast, and noVNC comes with a cipher whose notice warns against that.
func TestNoLibraryExcludesLifeSupport(t *testing.T) {
	all, err := libraries()
	if err != nil {
		t.Fatal(err)
	}
	notice := regexp.MustCompile(`(?i)life\W+support|high\W+risk`)
	for name, f := range all {
		if found := notice.Find(f.plain); found != nil {
			t.Errorf("%s has %q", name, found)
		}
	}
}
