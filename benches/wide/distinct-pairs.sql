select count(*) from (select distinct l_partkey, l_shipdate from lineitem) pairs
