# A Varnish that makes its own pages: /KEY has that surrogate key, and another number each time it is made.
vcl 4.1;
backend default none;
acl mlcache_hosts { "127.0.0.1"; }
include "mlcache.vcl";

sub vcl_init { var.global_set("mlcache_secret", "secret"); }

sub vcl_backend_error {
    set beresp.status = 200;
    set beresp.ttl = 1h;
    set beresp.http.xkey = regsub(bereq.url, "^/", "");
    set beresp.http.mlcache-indexed = "1";    # as vcl_backend_response does, which this page does not pass
    set beresp.body = bereq.xid;
    return (deliver);
}
