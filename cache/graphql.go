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

	"edgecdn/graphql"
	"edgecdn/route"
)

const (
	graphQLRequestMax = 64 << 10 // of a request body
	graphQLResultMax  = 2 << 20  // of a decoded result, which is read whole before it is stored
	graphQLReadingMax = 256      // results being read at once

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
	case sendsUnkeyedCookies(r): // one endpoint serves public and personal data
		return nil, "graphql-cookie"
	}
	query = &graphQLQuery{parameters: strings.Clone(parameters)}
	var parsed graphql.Query
	var err error
	if !post {
		parsed, err = graphql.ParseGet(parameters)
	} else if query.body, err = peekBody(&x.hr.Body, graphQLRequestMax); err == nil {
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
	why := f.cache.checkGraphQL(resp)
	if why != "" {
		f.personal = true // an error may be due to cookies that the fetch left out
		f.passOn(resp, why)
	}
	return why != ""
}

// checkGraphQL reads a result and says why it must not be stored, "" if it may. The
// types in it become its groups.
func (c *Cache) checkGraphQL(resp *fetched) (why string) {
	contentType, _ := fieldValue(resp.fields, "content-type")
	if mediaType, _, _ := mime.ParseMediaType(contentType); !strings.HasSuffix(mediaType, "json") {
		return detailGraphQLErrors
	}
	defer c.graphQLReading.Add(-1)
	if c.graphQLReading.Add(1) > graphQLReadingMax || resp.ContentLength > graphQLResultMax {
		return c.graphQLLimited()
	}
	body, err := peekBody(&resp.Body, graphQLResultMax)
	if coded := codingOf(resp.fields); err == nil && coded != 0 {
		body, err = decodeResult(route.Codings[bits.TrailingZeros8(uint8(coded))], body)
	}
	if errors.Is(err, errPeekLimit) {
		return c.graphQLLimited()
	}
	types, ok := graphql.ReadResult(body)
	if err != nil || !ok || resp.status != http.StatusOK {
		return detailGraphQLErrors
	}
	if len(types) > 0 {
		resp.fields = append(resp.fields, Field{"surrogate-key", strings.Join(types, " ")})
		sortFields(resp.fields)
	}
	return ""
}

func decodeResult(coding string, body []byte) ([]byte, error) {
	var d decoding
	defer d.close()
	if err := d.open(coding, bufio.NewReader(bytes.NewReader(body))); err != nil {
		return nil, err
	}
	plain := io.NopCloser(d.plain)
	return peekBody(&plain, graphQLResultMax)
}

var errPeekLimit = errors.New("cache: body too long to be read ahead")

// peekBody reads a body of at most limit bytes, and replaces it by one that gives the
// same bytes and the same error again.
func peekBody(body *io.ReadCloser, limit int64) ([]byte, error) {
	var rest io.Reader = *body
	read, err := io.ReadAll(io.LimitReader(rest, limit+1))
	switch {
	case err != nil:
		rest = readerFunc(func([]byte) (int, error) { return 0, err })
	case int64(len(read)) > limit:
		err = errPeekLimit
	default:
		rest = http.NoBody
	}
	*body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(read), rest), *body}
	return read, err
}
