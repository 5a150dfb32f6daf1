// An S3 store in memory that is one round trip away, for tiered_speed.py. A real server would take
// much of a small machine's cores from the brokers. This one checks no signature and has one bucket.
//
// Every response waits for a round trip, and a body moves at one TCP window a round trip. The paths
// below /control/ answer at once. The first line of output has the address.
package main

import (
	"encoding/json"
	"encoding/xml"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	pageKeys   = 1000
	chunkBytes = 256 << 10
	tailBytes  = 64 << 10
	modified   = "2020-01-01T00:00:00.000Z"
)

var (
	roundTrip = flag.Duration("round-trip", 30*time.Millisecond, "the delay of every response")
	window    = flag.Int("window", 4<<20, "bytes that a request moves in a round trip; 0 is no limit")
	discard   = flag.String("discard", "", "of objects with this in their key, keep only the size and the trailer")
)

type object struct {
	size int
	// The last bytes of the object: all, some or none.
	bytes []byte
	etag  string
}

type store struct {
	sync.Mutex
	objects map[string]object
	// Sorted.
	keys     []string
	counters map[string]int
	isDown   bool
	inserted int
}

func main() {
	flag.Parse()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(listener.Addr())
	log.Fatal(http.Serve(listener, &store{objects: map[string]object{}, counters: map[string]int{}}))
}

func (s *store) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	bucket, key, _ := strings.Cut(r.URL.Path[1:], "/")
	if bucket == "control" {
		s.control(w, r, key)
		return
	}
	time.Sleep(*roundTrip)
	s.Lock()
	isDown := s.isDown
	s.Unlock()
	switch {
	case isDown:
		s.count("refused", 1)
		panic(http.ErrAbortHandler)
	case r.Method == "PUT" && r.Header.Get("x-amz-copy-source") != "":
		s.copy(w, r, key)
	case r.Method == "PUT" && r.ContentLength >= 0:
		s.put(w, r, key)
	case r.Method == "GET" && key != "":
		s.get(w, r, key)
	case r.Method == "GET" && !r.URL.Query().Has("delimiter"):
		s.list(w, r)
	case r.Method == "GET":
		s.listPrefixes(w, r)
	case r.Method == "POST" && r.URL.Query().Has("delete"):
		s.delete(w, r)
	default:
		s.unsupported(w)
	}
}

func (s *store) unsupported(w http.ResponseWriter) {
	s.count("unsupported", 1)
	http.Error(w, "<Error><Code>NotImplemented</Code></Error>", http.StatusNotImplemented)
}

func (s *store) count(name string, amount int) {
	s.Lock()
	defer s.Unlock()
	s.counters[name] += amount
}

// transfer calls move for each chunk of a body, no faster than the window allows.
func (s *store) transfer(counter string, size int, move func(from, to int) error) {
	began := time.Now()
	for from := 0; from < size; from += chunkBytes {
		to := min(from+chunkBytes, size)
		if *window > 0 {
			time.Sleep(time.Until(began.Add(*roundTrip * time.Duration(to) / time.Duration(*window))))
		}
		if move(from, to) != nil {
			panic(http.ErrAbortHandler)
		}
		s.count(counter, to-from)
	}
}

func (s *store) put(w http.ResponseWriter, r *http.Request, key string) {
	it := object{size: int(r.ContentLength)}
	var scratch []byte
	if *discard != "" && strings.Contains(key, *discard) && !strings.HasSuffix(key, ".json") {
		scratch = make([]byte, chunkBytes)
	} else {
		it.bytes = make([]byte, it.size)
	}
	s.transfer("received_bytes", it.size, func(from, to int) (err error) {
		if scratch != nil {
			_, err = io.ReadFull(r.Body, scratch[:to-from])
			if to > it.size-tailBytes {
				it.bytes = append(it.bytes, scratch[max(0, it.size-tailBytes-from):to-from]...)
			}
		} else {
			_, err = io.ReadFull(r.Body, it.bytes[from:to])
		}
		return err
	})
	s.Lock()
	defer s.Unlock()
	earlier, exists := s.objects[key]
	expected := r.Header.Get("If-Match")
	if exists && r.Header.Get("If-None-Match") == "*" || expected != "" && expected != earlier.etag {
		http.Error(w, "<Error><Code>PreconditionFailed</Code></Error>", http.StatusPreconditionFailed)
		return
	}
	s.insert(key, it)
	w.Header().Set("ETag", s.objects[key].etag)
}

func (s *store) copy(w http.ResponseWriter, r *http.Request, key string) {
	path, _ := url.PathUnescape(r.Header.Get("x-amz-copy-source"))
	_, source, _ := strings.Cut(path, "/")
	s.Lock()
	defer s.Unlock()
	it, exists := s.objects[source]
	if !exists {
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
		return
	}
	s.insert(key, it)
	fmt.Fprint(w, "<CopyObjectResult></CopyObjectResult>")
}

func (s *store) insert(key string, it object) {
	if at, exists := slices.BinarySearch(s.keys, key); !exists {
		s.keys = slices.Insert(s.keys, at, key)
	}
	s.inserted++
	it.etag = fmt.Sprintf(`"%d"`, s.inserted)
	s.objects[key] = it
}

func (s *store) remove(key string) {
	if at, exists := slices.BinarySearch(s.keys, key); exists {
		s.keys = slices.Delete(s.keys, at, at+1)
	}
	delete(s.objects, key)
}

func (s *store) get(w http.ResponseWriter, r *http.Request, key string) {
	s.Lock()
	it, exists := s.objects[key]
	s.Unlock()
	if !exists {
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
		return
	}
	start, end, status := 0, it.size, http.StatusOK
	if asked, isRange := strings.CutPrefix(r.Header.Get("Range"), "bytes="); isRange {
		before, after, _ := strings.Cut(asked, "-")
		first, _ := strconv.Atoi(before)
		last, _ := strconv.Atoi(after)
		if before == "" {
			start = max(0, it.size-last)
		} else if start = first; after != "" {
			end = min(last+1, it.size)
		}
		status = http.StatusPartialContent
		w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", start, end-1, it.size))
	}
	discarded := it.size - len(it.bytes)
	if start < discarded {
		s.unsupported(w)
		return
	}
	w.Header().Set("Content-Length", strconv.Itoa(end-start))
	w.Header().Set("ETag", it.etag)
	w.Header().Set("Last-Modified", "Wed, 01 Jan 2020 00:00:00 GMT")
	w.WriteHeader(status)
	s.transfer("sent_bytes", end-start, func(from, to int) error {
		_, err := w.Write(it.bytes[start-discarded:][from:to])
		return err
	})
}

// list does not escape keys: those of a broker need none.
func (s *store) list(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	prefix, page := query.Get("prefix"), []byte("<ListBucketResult>")
	s.Lock()
	first, _ := slices.BinarySearch(s.keys, max(prefix, query.Get("continuation-token")))
	for number, key := range s.keys[first:] {
		if !strings.HasPrefix(key, prefix) {
			break
		}
		if number == pageKeys {
			page = fmt.Appendf(page, "<IsTruncated>true</IsTruncated><NextContinuationToken>%s</NextContinuationToken>", key)
			break
		}
		const entry = "<Contents><Key>%s</Key><Size>%d</Size><LastModified>%s</LastModified></Contents>"
		page = fmt.Appendf(page, entry, key, s.objects[key].size, modified)
		s.counters["listed_keys"]++
	}
	s.Unlock()
	w.Write(append(page, "</ListBucketResult>"...))
}

func (s *store) listPrefixes(w http.ResponseWriter, r *http.Request) {
	prefix, page, last := r.URL.Query().Get("prefix"), []byte("<ListBucketResult>"), ""
	s.Lock()
	for _, key := range s.keys {
		rest, isBelow := strings.CutPrefix(key, prefix)
		if name, _, isPrefix := strings.Cut(rest, "/"); isBelow && isPrefix && name != last {
			page = fmt.Appendf(page, "<CommonPrefixes><Prefix>%s%s/</Prefix></CommonPrefixes>", prefix, name)
			last = name
		}
	}
	s.Unlock()
	w.Write(append(page, "</ListBucketResult>"...))
}

func (s *store) delete(w http.ResponseWriter, r *http.Request) {
	var request struct {
		Keys []string `xml:"Object>Key"`
	}
	if xml.NewDecoder(r.Body).Decode(&request) != nil {
		s.unsupported(w)
		return
	}
	result := []byte("<DeleteResult>")
	s.Lock()
	for _, key := range request.Keys {
		s.remove(key)
		result = fmt.Appendf(result, "<Deleted><Key>%s</Key></Deleted>", key)
	}
	s.Unlock()
	w.Write(append(result, "</DeleteResult>"...))
}

func (s *store) control(w http.ResponseWriter, r *http.Request, command string) {
	s.Lock()
	defer s.Unlock()
	var result any
	switch command {
	case "counters":
		result = s.counters
	case "down", "up":
		s.isDown = command == "down"
	case "sizes":
		sizes := map[string]int{}
		for key, it := range s.objects {
			sizes[key] = it.size
		}
		result = sizes
	case "replace":
		// The added objects have a size, but no bytes.
		var change struct {
			Removed, Added []string
			Size           int
		}
		if err := json.NewDecoder(r.Body).Decode(&change); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		for _, key := range change.Removed {
			s.remove(key)
		}
		for _, key := range change.Added {
			s.insert(key, object{size: change.Size})
		}
	default:
		http.NotFound(w, r)
		return
	}
	json.NewEncoder(w).Encode(result)
}
