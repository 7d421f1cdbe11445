# Lets mlcache purge Varnish by surrogate keys; see docs/http.md.
# Include it before your own subroutines, and define the ACL "mlcache_hosts".
import purge as mlcache_purge;    # Many sites have an ACL named "purge".
import std;
import var;
import xkey;

# A proxy has its own address, so the ACL lets its visitors pass.  Without a
# secret a purge must show that it came through none: proxies replace the header
# Connection, or add to X-Forwarded-For or Via, where Varnish itself may put one entry.
sub mlcache_authorize {
    if (client.ip !~ mlcache_hosts) {
        return (synth(403, "mlcache: this address is not in the ACL mlcache_hosts"));
    }
    if (var.global_get("mlcache_secret") ~ ".") {
        if (req.http.Authorization != "Bearer " + var.global_get("mlcache_secret")) {
            return (synth(403, "mlcache: the secret is wrong"));
        }
    } elsif (req.http.Connection != "mlcache-direct" || req.http.X-Forwarded-For ~ "," ||
             req.http.Forwarded || req.http.X-Real-IP || req.http.Via ~ ",") {
        return (synth(403, "mlcache: a purge that comes through a proxy needs a secret"));
    }
}

sub vcl_recv {
    if (req.method == "PURGE" &&
        (req.http.xkey-purge || req.http.xkey-softpurge || req.http.xkey-purge-all)) {
        call mlcache_authorize;
        if (req.http.xkey-purge) {
            set req.http.xkey-gone = xkey.purge(req.http.xkey-purge);
        } elsif (req.http.xkey-softpurge) {
            var.global_set("mlcache_soft", "1");
            set req.http.xkey-gone = xkey.softpurge(req.http.xkey-softpurge);
        } elsif (!std.ban("obj.http.xkey ~ .")) {
            return (synth(500, "mlcache: " + std.ban_error()));
        }
        return (synth(200, "mlcache: purged"));
    }

    # A cache in front needs the keys.
    if (req.http.Mlcache-Keys || req.http.X-Varnish || req.http.X-Vinyl ||
        req.http.CDN-Loop || req.http.Fastly-FF || req.http.X-Amz-Cf-Id) {
        set req.http.Mlcache-Keys = "1";
    }
}

# A cache in front would keep a page that was purged softly.  This runs after the
# site's vcl_recv, which may set a grace of its own.  While the backend is sick that
# grace stands, and vcl_deliver keeps the cache in front from storing the page.
sub vcl_hash {
    if (req.http.Mlcache-Keys && var.global_get("mlcache_soft") ~ "." &&
        std.healthy(req.backend_hint)) {
        set req.grace = 0s;
    }
}

sub vcl_backend_fetch {
    # A gateway behind shows the keys only to a cache.
    set bereq.http.Mlcache-Keys = "1";

    # A page that was purged softly must be made again.  With a 304 the application
    # would not record what it reads, nor send the keys that it has now.
    if (!bereq.uncacheable && var.global_get("mlcache_soft") ~ ".") {
        unset bereq.http.If-None-Match;
        unset bereq.http.If-Modified-Since;
    }
}

# The site's error page must not replace our answers.
sub vcl_synth {
    if (resp.reason ~ "^mlcache: ") {
        set resp.http.Content-Type = "text/plain";
        set resp.body = resp.reason;
        return (deliver);
    }
}

# xkey gets the application's own xkey, the word mlcache:also, and the other two
# headers.  A 304 brings the stored header back, so what was added is cut off first.
sub vcl_backend_response {
    set beresp.http.mlcache-indexed = "1";
    std.collect(beresp.http.xkey, " ");
    if (beresp.http.Surrogate-Key || beresp.http.Cache-Tag) {
        std.collect(beresp.http.Surrogate-Key, " ");
        std.collect(beresp.http.Cache-Tag, ",");
        set beresp.http.xkey = regsub(beresp.http.xkey, " *mlcache:also .*", "") +
            " mlcache:also " + beresp.http.Surrogate-Key + " " + beresp.http.Cache-Tag;
    }
    if (beresp.http.xkey ~ ",") {
        set beresp.http.xkey = regsuball(beresp.http.xkey, ",", " ");
    }
}

# No purge by key finds a page that was stored under another VCL, so it is fetched again.
# A restart would run the site's vcl_recv twice.
sub vcl_hit {
    if (!obj.http.mlcache-indexed &&
        (obj.http.xkey || obj.http.Surrogate-Key || obj.http.Cache-Tag)) {
        mlcache_purge.hard();
        return (pass);
    }
}

sub vcl_deliver {
    unset resp.http.mlcache-indexed;

    # An expired page may have been purged softly, and the cache in front after it.
    if (req.http.Mlcache-Keys && var.global_get("mlcache_soft") ~ "." &&
        obj.hits > 0 && obj.ttl <= 0s) {
        set resp.http.Cache-Control = "no-store, private, max-age=0";
        set resp.http.X-Accel-Expires = "0";
        set resp.http.CDN-Cache-Control = "no-store";
        unset resp.http.Cloudflare-CDN-Cache-Control;
        if (resp.http.Surrogate-Control) {
            set resp.http.Surrogate-Control = "no-store, " +
                regsuball(resp.http.Surrogate-Control, "=[0-9+]+", "=0");
        }
    }

    if (!req.http.Mlcache-Keys) {
        unset resp.http.xkey;
        unset resp.http.Surrogate-Key;
        unset resp.http.Cache-Tag;
    } elsif (resp.http.xkey ~ "^ *mlcache:also " && (resp.http.Surrogate-Key || resp.http.Cache-Tag)) {
        unset resp.http.xkey;
    } elsif (resp.http.xkey && (resp.http.Surrogate-Key || resp.http.Cache-Tag)) {
        set resp.http.xkey = regsub(resp.http.xkey, " *mlcache:also .*", "");
    }
}
