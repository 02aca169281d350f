package cache

// graphql.go caches GraphQL queries. Inside the cache a query is a GET of the endpoint
// with one more line in its key. The origin is asked in the form that the client chose.

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"math/bits"
	"mime"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	"edgecdn/graphql"
	"edgecdn/route"
)

const (
	graphQLRequestMax = 64 << 10 // of a request body
	graphQLResultMax  = 2 << 20  // of a decoded result, which is read whole before it is stored
	graphQLMemoryMax  = 32 << 20 // of all results that are held in memory to be checked

	detailGraphQLErrors = "graphql-errors"
)

// graphQLQuery is what was taken out of a request to make it a plain GET.
type graphQLQuery struct {
	key        string
	parameters string // of a GET
	body       []byte // of a POST
}

// isGraphQL reports whether r is a GraphQL request, and not, say, one for an IDE's page.
func isGraphQL(r *Request) bool {
	if !r.Route.GraphQL {
		return false
	}
	if r.Method == http.MethodPost || r.Query() == "" {
		return r.Method == http.MethodPost
	}
	parameters, _ := graphql.SplitParameters(r.Query())
	return parameters != "" && (r.Method == http.MethodGet || r.Method == http.MethodHead)
}

// hasGraphQLCookie reports whether r is on a GraphQL route and has a cookie that is not in the
// key. One endpoint serves public and personal data, and servers name stored queries in many
// ways, so no such request is cached, whether or not it looks like a query.
func hasGraphQLCookie(r *Request) bool { return r.Route.GraphQL && sendsUnkeyedCookies(r) }

// serveGraphQL answers a query from the store and passes all else on.
func (x *exchange) serveGraphQL() {
	if why := x.asGraphQLQuery(x.serve); why != "" {
		x.pass(FwdRequest, why)
	}
}

// asGraphQLQuery calls do while the request has the form in which its query is looked up,
// or returns why it is not cached.
func (x *exchange) asGraphQLQuery(do func()) string {
	r := x.r
	parameters, others := graphql.SplitParameters(r.Query())
	query, why := x.readGraphQL(parameters)
	if query == nil {
		return why
	}
	method, target, hasBody := r.Method, r.Target, r.HasBody
	defer func() { r.Method, r.Target, r.HasBody = method, target, hasBody }() // for the log
	r.graphQL, r.Target, r.HasBody = query, r.Path(), false
	if others != "" {
		r.Target += "?" + others
	}
	r.Fields = drop(r.Fields, "range") // a part of a result cannot be checked for errors
	if method == http.MethodPost {
		r.Method, r.Fields = http.MethodGet, dropConditions(r.Fields)
	}
	x.conds = conditionsOf(r.Fields)
	do()
	return ""
}

func dropConditions(fields []Field) []Field {
	return slices.DeleteFunc(fields, func(f Field) bool { return conditional(f.Name) })
}

// readGraphQL returns the query, or why the request is not cached.
func (x *exchange) readGraphQL(parameters string) (query *graphQLQuery, why string) {
	c, r := x.cache, x.r
	post, format := r.Method == http.MethodPost, graphQLFormat(r.Fields)
	switch {
	case format == "" || !keyable(r) || r.HasBody != post || post && (parameters != "" || !isPlainJSON(r.Fields)):
		return nil, "graphql-unsupported"
	}
	query = &graphQLQuery{parameters: strings.Clone(parameters)}
	var parsed graphql.Query
	var err error
	if !post {
		parsed, err = graphql.ParseGet(parameters)
	} else if query.body, err = peekBody(&x.hr.Body, x.hr.ContentLength, graphQLRequestMax, nil); err == nil {
		parsed, err = graphql.ParsePost(query.body)
	}
	switch {
	case errors.Is(err, errPeekLimit):
		return nil, c.graphQLLimited()
	case errors.Is(err, graphql.ErrNotQuery):
		return nil, "graphql-operation"
	case err != nil:
		return nil, "graphql-unsupported"
	case post && parsed.ByReference && !c.queryHashes.Has(parsed.Hash):
		return nil, "graphql-operation" // it may be a mutation
	}
	if parsed.Hash != "" && !parsed.ByReference && c.queryHashes.Add(parsed.Hash) {
		c.stats.GraphQLEvicted.Add(1)
	}
	query.key = parsed.Key + " " + format
	return query, ""
}

func (c *Cache) graphQLLimited() (detail string) {
	c.stats.GraphQLLimited.Add(1)
	return "graphql-limit"
}

// graphQLFormat names the media type of results that a client accepts, "" for neither.
// It is part of the key, because servers negotiate it without sending Vary.
func graphQLFormat(fields []Field) string {
	accept := strings.ToLower(string(appendJoined(nil, fields, "accept")))
	switch {
	case strings.Contains(accept, "text/html"): // servers answer browsers with an IDE
	case strings.Contains(accept, "application/graphql-response+json"):
		return "graphql-response+json"
	case accept == "" || strings.Contains(accept, "application/json") || strings.Contains(accept, "*/*"):
		return "json"
	}
	return ""
}

// isPlainJSON reports whether a request's body is JSON in UTF-8 without a content coding.
func isPlainJSON(fields []Field) bool {
	mediaType, params, err := mime.ParseMediaType(strings.Join(valuesOf(fields, "content-type"), ","))
	_, coded := fieldValue(fields, "content-encoding")
	return err == nil && mediaType == "application/json" && !coded &&
		(len(params) == 0 || len(params) == 1 && strings.EqualFold(params["charset"], "utf-8"))
}

// restore turns the cache's GET back into the client's request.
func (g *graphQLQuery) restore(q *originRequest) {
	switch {
	case g.body != nil:
		q.request = q.request.WithContext(q.request.Context())
		q.request.Method, q.request.ContentLength, q.request.TransferEncoding = http.MethodPost, int64(len(g.body)), nil
		q.request.Body = io.NopCloser(bytes.NewReader(g.body))
		q.fields = dropConditions(q.fields) // a POST would be answered 412, not 304
	case strings.Contains(q.target, "?"):
		q.target += "&" + g.parameters
	default:
		q.target += "?" + g.parameters
	}
}

// refuseGraphQL passes a result on that must not be stored, and reports whether it did.
func (f *fill) refuseGraphQL(resp *fetched) bool {
	why := f.cache.checkGraphQL(resp, f.request.graphQL != nil)
	if why != "" {
		f.personal = true // an error may be due to cookies that the fetch left out
		f.passOn(resp, why)
	}
	return why != ""
}

func isJSON(fields []Field) bool {
	contentType, _ := fieldValue(fields, "content-type")
	mediaType, _, _ := mime.ParseMediaType(contentType)
	return strings.HasSuffix(mediaType, "json")
}

// checkGraphQL reads a response on a GraphQL route and returns why it must not be stored, or "".
// The types in it become its groups. If the request was not recognised as a query, the response
// need not be a result: it may be an IDE's page or a file.
func (c *Cache) checkGraphQL(resp *fetched, query bool) (why string) {
	if !isJSON(resp.fields) {
		if query {
			return detailGraphQLErrors
		}
		return ""
	}
	body, err := peekBody(&resp.Body, resp.ContentLength, graphQLResultMax, &c.graphQLMemory)
	if coded := codingOf(resp.fields); err == nil && coded != 0 {
		var d decoding
		defer d.close()
		if err = d.open(route.Codings[bits.TrailingZeros8(uint8(coded))], bufio.NewReader(bytes.NewReader(body))); err == nil {
			plain := io.NopCloser(d.plain)
			body, err = peekBody(&plain, -1, graphQLResultMax, &c.graphQLMemory)
			defer plain.Close()
		}
	}
	if errors.Is(err, errPeekLimit) {
		return c.graphQLLimited()
	}
	types, ok := graphql.ReadResult(body)
	if err != nil || (!ok || resp.status != http.StatusOK) && (query || bytes.Contains(body, []byte(`"errors"`))) {
		return detailGraphQLErrors
	}
	if len(types) > 0 {
		resp.fields = append(resp.fields, Field{"surrogate-key", strings.Join(types, " ")})
		sortFields(resp.fields)
	}
	return ""
}

var errPeekLimit = errors.New("cache: body too long to be read ahead")

// peekBody reads a body of at most limit bytes, and replaces it by one that gives the same bytes
// and the same error again. length is -1 if unknown. Unless memory is nil, the buffer counts
// there, up to graphQLMemoryMax, until the body is closed.
func peekBody(body *io.ReadCloser, length, limit int64, memory *atomic.Int64) ([]byte, error) {
	p := &peekedBody{rest: *body, memory: memory}
	*body = p
	for p.err == nil {
		if n := int64(len(p.ahead)); n == int64(cap(p.ahead)) {
			if max(n, length) > limit || !p.grow(min(max(2*n, length+1, 512), limit+1)) {
				return nil, errPeekLimit
			}
		}
		var n int
		n, p.err = p.rest.Read(p.ahead[len(p.ahead):cap(p.ahead)])
		p.ahead = p.ahead[:len(p.ahead)+n]
	}
	switch {
	case p.err != io.EOF:
		return p.ahead, p.err
	case int64(len(p.ahead)) > limit:
		return nil, errPeekLimit
	}
	return p.ahead, nil
}

// peekedBody is a body whose start has been read ahead.
type peekedBody struct {
	ahead    []byte
	err      error // that followed ahead
	rest     io.ReadCloser
	memory   *atomic.Int64
	reserved int64
}

func (p *peekedBody) grow(size int64) bool {
	if more := size - p.reserved; p.memory != nil {
		if p.memory.Add(more) > graphQLMemoryMax {
			p.memory.Add(-more)
			return false
		}
		p.reserved = size
	}
	p.ahead = append(make([]byte, 0, size), p.ahead...)
	return true
}

func (p *peekedBody) release() {
	if p.memory != nil {
		p.memory.Add(-p.reserved)
		p.ahead, p.reserved = nil, 0
	}
}

func (p *peekedBody) Read(b []byte) (int, error) {
	if len(p.ahead) > 0 {
		n := copy(b, p.ahead)
		p.ahead = p.ahead[n:]
		return n, nil
	}
	if p.release(); p.err != nil {
		return 0, p.err
	}
	return p.rest.Read(b)
}

func (p *peekedBody) Close() error {
	p.release()
	return p.rest.Close()
}
