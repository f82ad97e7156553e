select year(l_shipdate) as year, month(l_shipdate) as month, l_shipmode, sum(l_extendedprice) as total
from lineitem group by rollup (year(l_shipdate), month(l_shipdate), l_shipmode)
