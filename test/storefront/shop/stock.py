"""Makes the tables and their rows."""
import os

from django.core.management import call_command
from django.db import connection

from .writers import CUSTOMERS_A_PRODUCT

CATEGORIES = 20
ROWS = """
INSERT INTO shop_category (name) SELECT 'Category ' || g FROM generate_series(1, %(categories)s) g;
INSERT INTO shop_brand (name) SELECT 'Brand ' || g FROM generate_series(1, 30) g;
INSERT INTO shop_tag (name) SELECT 'Tag ' || g FROM generate_series(1, 40) g;
INSERT INTO shop_customer (name) SELECT 'Customer ' || g FROM generate_series(1, %(customers)s) g;
INSERT INTO shop_product (category_id, brand_id, name, description, price, stock)
    SELECT 1 + (g - 1) %% %(categories)s, 1 + g * 7 %% 30, 'Product ' || g, repeat(md5(g::text), 8),
           5 + g %% 90, 1000
    FROM generate_series(1, %(products)s) g;
INSERT INTO shop_product_tags (product_id, tag_id)
    SELECT p, 1 + (p + 13 * t) %% 40
    FROM generate_series(1, %(products)s) p, generate_series(1, 3) t;
INSERT INTO shop_review (product_id, customer_id, stars, text, written)
    SELECT p, 1 + (2 * p - 2 + 37 * r) %% %(customers)s, 1 + (p + r * r) %% 5, md5(p || ' ' || r),
           '2026-01-01Z'
    FROM generate_series(1, %(products)s) p, generate_series(0, 9) r ORDER BY r, p;
ALTER TABLE shop_review ADD FOREIGN KEY (customer_id) REFERENCES shop_customer ON DELETE CASCADE;
ANALYZE"""


def make(products):
    call_command("migrate", run_syncdb=True, verbosity=0)
    with connection.cursor() as cursor:
        # A table with deferred checks pending cannot be altered.
        cursor.execute("SET CONSTRAINTS ALL IMMEDIATE;" + ROWS, {
            "products": products, "categories": CATEGORIES,
            "customers": products * CUSTOMERS_A_PRODUCT})
        cursor.execute("SELECT FROM pg_extension WHERE extname = 'mlcache'")
        if cursor.rowcount:
            if timeouts := os.environ.get("MLC_TIMEOUTS"):      # The benchmark has none.
                cursor.execute(f"ALTER SERVER redis OPTIONS ({timeouts})")
            cursor.execute("SELECT mlcache.wait_applied(mlcache.last_commit_version(), NULL)")
