# shellcheck shell=bash
# test/lib/wagtail.sh
#	  Installs conda-forge's Wagtail, django-ninja and FastAPI, once for the machine.
#
# Source test/lib/cache.sh first.

fetch_wagtail()					# DIR
{
	micromamba create -qy -p "$1" --override-channels -c conda-forge python=3.13 wagtail=7 psycopg redis-py \
		django-ninja fastapi httpx pydantic email-validator \
		sentry-sdk opentelemetry-sdk opentelemetry-instrumentation-threading >&2
}

find_wagtail()					# sets python
{
	mlc_cache frameworks-1 fetch_wagtail
	# shellcheck disable=SC2034
	python=$MLC_CACHE/frameworks-1/bin/python
	export PYTHONTZPATH=$MLC_CACHE/frameworks-1/share/zoneinfo
}
