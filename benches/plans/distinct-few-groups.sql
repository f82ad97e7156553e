select l_shipmode, count(distinct l_orderkey) as orders, count(distinct l_partkey) as parts
from lineitem group by l_shipmode
